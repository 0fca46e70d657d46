/** The sign-in page. It asks for no password. */
import { createRoot } from "react-dom/client";
import { type User, USERS } from "../shared/users.ts";

/** Resolves with the chosen user. */
export function signIn(): Promise<User> {
  const root = createRoot(document.getElementById("app")!);
  return new Promise((resolve) => {
    const choose = (user: User): void => {
      history.replaceState(null, "", `?user=${user.id}`);
      root.unmount();
      resolve(user);
    };
    root.render(
      <main className="sign-in">
        <h1>Sign in to Issues</h1>
        {USERS.map((user) => (
          <button key={user.id} onClick={() => choose(user)}>
            {user.name} ({user.isMember ? "member" : "guest"})
          </button>
        ))}
      </main>,
    );
  });
}
