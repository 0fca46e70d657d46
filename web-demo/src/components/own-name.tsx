import { useState } from "react";
import type { Identity, IdentityStore } from "../identity";
import { Avatar } from "./avatar";

/** The own name as the others see it; editable in place and remembered. */
export function OwnName({ self, store }: { self: Identity; store: IdentityStore }) {
  const [draft, setDraft] = useState<string | null>(null);
  return (
    <div className="own-name">
      <Avatar name={self.name} colour={self.colour} />
      <input
        className="field"
        aria-label="Your name"
        title="Your name, as the others see it"
        maxLength={40}
        autoComplete="nickname"
        spellCheck={false}
        value={draft ?? self.name}
        onChange={({ target: { value } }) => {
          setDraft(value);
          store.rename(value);
        }}
        onBlur={() => setDraft(null)}
        onKeyDown={(event) => {
          if (event.key === "Enter" && !event.nativeEvent.isComposing) event.currentTarget.blur();
        }}
      />
    </div>
  );
}
