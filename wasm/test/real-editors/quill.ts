/** The page of quill.test.ts, which runs the manual's recipe in it. */
import Quill, { Delta } from "quill";

import { open } from "driftwood-sync";
import { skipWaits } from "./timers.js";

const replica = (name: string) => open(name, { storage: "memory", wasm: "/core.wasm" });
const [doc, other] = [await replica("own"), await replica("other")];

const harness = {
  quill: undefined as unknown as Quill,
  ...{ other, skipWaits },
  start(content: string): void {
    other.text("body").insert(0, content);
    harness.sync();
    document.body.appendChild(document.createElement("div")).id = "editor";
    document.head.appendChild(document.createElement("style")).textContent = ".ql-editor { white-space: pre-wrap }";
  },
  /** Returns the shared text and the editor's. */
  sync(): [string, string | undefined] {
    doc.import(other.export());
    other.import(doc.export());
    return [other.text("body").toString(), harness.quill?.getText()];
  },
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness, Quill, Delta, doc });
