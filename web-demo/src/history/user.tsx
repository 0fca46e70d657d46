import type { ReactNode } from "react";
import { authorColour } from "driftwood-sync/history/prosemirror";
import { personStyle } from "../components/avatar";

/** A signed-in user, with the colour that their changes have in a diff. */
export function User({ user }: { user: string }): ReactNode {
  return (
    <bdi className="user" style={personStyle(authorColour(user))}>
      {user}
    </bdi>
  );
}
