/** `node hocuspocus.mjs COUNT`: a Hocuspocus server with one document in memory, which holds all records. */
import { Server } from "@hocuspocus/server";
import * as Y from "yjs";
import { fieldsOf, nameOf } from "./records.mjs";

const board = new Y.Doc();
board.transact(() => {
  for (let index = 0; index < Number(process.argv[2]); index++)
    board.getMap("issues").set(nameOf(index), new Y.Map(Object.entries(fieldsOf(index))));
});
const server = new Server({
  port: 0,
  address: "127.0.0.1",
  quiet: true,
  onLoadDocument: async ({ document }) => Y.applyUpdate(document, Y.encodeStateAsUpdate(board)),
});
await server.listen();
console.log(`listening on ws://127.0.0.1:${server.address.port}`);
