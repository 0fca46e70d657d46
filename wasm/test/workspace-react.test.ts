// @vitest-environment happy-dom
import { createElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { expect, test } from "vitest";

import { open, type Workspace, workspace } from "driftwood-sync";
import { useDeletedNames, useNames, useSummaries, useWorkspace, useWorkspaceStatus } from "driftwood-sync/react";

type Notes = Workspace<{ title: string }, string | undefined>;

function List({ notes }: { notes: Notes }): string {
  const trash = useDeletedNames(notes).map((name) => `(${name})`);
  const { documents } = useWorkspaceStatus(notes);
  return [`${documents}:`, ...useNames(notes), ...useSummaries(notes).values(), ...trash].join(" ");
}

test("the hooks follow a workspace and close it on unmount", async () => {
  let notes: Notes | undefined;
  function App() {
    notes = useWorkspace(
      (): Promise<Notes> => workspace("notes/", { storage: "memory", summarize: ({ title }) => title }),
      [],
    );
    return notes && createElement(List, { notes });
  }
  const element = document.createElement("main");
  const root = createRoot(element);
  const shows = (text: string) => expect.poll(() => element.textContent).toBe(text);
  root.render(createElement(StrictMode, null, createElement(App)));
  await shows("0:");
  const note = await open("notes/a", { storage: "memory" });
  note.text("title").insert(0, "Trip");
  await shows("1: notes/a Trip");
  await note.close();
  await notes?.delete("notes/a");
  await shows("0: (notes/a)");
  await notes?.delete("notes/a", { discard: true });
  await shows("0:");
  root.unmount();
  await expect(notes?.synced()).rejects.toMatchObject({ code: "CLOSED" });
});
