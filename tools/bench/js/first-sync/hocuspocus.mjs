/** `node hocuspocus.mjs COUNT`: a Hocuspocus server that holds the encoded notes in memory, so that no database slows it down. */
import { Server } from "@hocuspocus/server";
import * as Y from "yjs";
import { nameOf, textOf } from "./notes.mjs";

const notes = new Map(
  Array.from({ length: Number(process.argv[2]) }, (_, index) => {
    const doc = new Y.Doc();
    doc.getText("body").insert(0, textOf(index));
    return [nameOf(index), Y.encodeStateAsUpdate(doc)];
  }),
);
const server = new Server({
  port: 0,
  address: "127.0.0.1",
  quiet: true,
  onLoadDocument: async ({ document, documentName }) => Y.applyUpdate(document, notes.get(documentName)),
});
await server.listen();
console.log(`listening on ws://127.0.0.1:${server.address.port}`);
