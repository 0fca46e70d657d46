/** The signed-in user, and requests to the app's server. */
import { USERS } from "../shared/users.ts";
import { signIn } from "./sign-in.tsx";

/** The address names the user, so that one browser can show several. A real app would store the user's ID at sign-in. */
export const user = USERS.find(({ id }) => id === new URLSearchParams(location.search).get("user")) ?? (await signIn());

async function request<T>(path: string, body?: object, headers?: Record<string, string>): Promise<T> {
  const response = await fetch(`/api/${path}`, {
    method: body ? "POST" : "GET",
    headers: { "content-type": "application/json", ...headers },
    body: body && JSON.stringify(body),
  }).catch((cause: unknown) => {
    throw Object.assign(new Error("The app's server is unreachable", { cause }), { code: "OFFLINE" });
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

export async function getToken(): Promise<string> {
  return (await request<{ token: string }>("token", { user: user.id })).token;
}

export async function callApi<T>(path: string, body?: object): Promise<T> {
  return request<T>(path, body, { authorization: `Bearer ${await getToken()}` });
}
