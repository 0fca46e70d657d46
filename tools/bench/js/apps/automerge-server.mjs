/** An automerge-repo sync server, in memory, on a free port. */
import { Repo } from "@automerge/automerge-repo";
import { WebSocketServerAdapter } from "@automerge/automerge-repo-network-websocket";
import { WebSocketServer } from "ws";

const server = new WebSocketServer({ host: "127.0.0.1", port: 0 }, () =>
  console.log(`listening on ws://127.0.0.1:${server.address().port}`),
);
export const repo = new Repo({
  network: [new WebSocketServerAdapter(server)],
  sharePolicy: () => Promise.resolve(false),
});
