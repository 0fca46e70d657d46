/** Shows the stored summaries as a read-only board, while the WebAssembly module loads and the workspace opens. It has only the issues on this device. */
import { previewWorkspace } from "driftwood-sync/preview";
import type { ReactNode } from "react";
import { createRoot } from "react-dom/client";
import { PREFIX, type Summary, workspaceOptions } from "../shared/issue.ts";
import { Columns, HeaderBar, NO_FILTER, type Row, Toolbar } from "./layout.tsx";
import { user } from "./session.ts";
import { explain } from "./words.ts";

const root = createRoot(document.getElementById("app")!, { onUncaughtError: showFailure });
let isLive = false;

/** Replaces the preview with the app, in one render. */
export function showApp(app: ReactNode): void {
  isLive = true;
  root.render(app);
}

/** Replaces the page after an error that the app cannot continue from. */
export function showFailure(error: unknown): void {
  console.error(error);
  showApp(
    <p className="notice" role="alert">
      {explain(error)}
    </p>,
  );
}

// Nothing waits for the preview, so a late one is still worth showing.
void previewWorkspace<Summary>(PREFIX, { ...workspaceOptions, namespace: user.id, timeoutMs: 60_000 }).then((early) => {
  if (isLive || !early?.summaries.size) return;
  const rows = [...early.summaries].map(([name, summary]) => ({ ...summary, id: name.slice(PREFIX.length) }));
  root.render(<EarlyBoard rows={rows.toSorted((a, b) => b.created - a.created)} />);
});

function EarlyBoard({ rows }: { rows: Row[] }): ReactNode {
  return (
    <>
      <HeaderBar state="connecting" status="Opening…" />
      <main>
        <div className="board">
          <Toolbar filter={NO_FILTER} />
          {user.isMember && (
            <div className="toolbar">
              <select aria-label="Bulk edit" disabled>
                <option>Bulk edit…</option>
              </select>
              <button disabled>Apply to {rows.length} shown</button>
            </div>
          )}
          <Columns rows={rows} />
        </div>
      </main>
    </>
  );
}
