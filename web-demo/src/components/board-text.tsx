import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { columnsOf } from "../content";

/** The columns and cards of a board that an earlier release of the demo stored. */
export function BoardText({ doc }: { doc: Doc }): ReactNode {
  return (
    <div className="board">
      <p>This board is read-only. To keep working on it, copy its text into a page.</p>
      {columnsOf(useSnapshot(doc)).map(({ name, cards }, column) => (
        <section key={column} aria-label={name}>
          <h2 dir="auto">{name}</h2>
          <ul>
            {cards.map((text, card) => (
              <li key={card} dir="auto">
                {text}
              </li>
            ))}
          </ul>
        </section>
      ))}
    </div>
  );
}
