/** How concurrent edits of a shape merge, on a real relay. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { testRelay } from "driftwood-sync/testing";
import { type Board, type Person, type Shape, writeShape } from "../src/model.ts";

const NOTE: Shape = { type: "text", position: [0, 0], strokeColor: "black", originalText: "Ferry" };

await test("an offline move and edit merge with a colleague's colour and edit", async () => {
  await using team = await testRelay();
  const tablet = team.device({ sub: "ben" });
  const ada = await team.device({ sub: "ada" }).open<Board, Person>("board");
  const ben = await tablet.open<Board, Person>("board");
  writeShape(ada, "note", NOTE);
  await team.settled();

  tablet.offline(true);
  writeShape(ben, "note", { ...NOTE, position: [40, 80], originalText: "Ferry at 7:10" }, NOTE);
  writeShape(ada, "note", { ...NOTE, strokeColor: "red", originalText: "First Ferry" }, NOTE);
  tablet.offline(false);
  await team.settled();

  const note = { type: "text", position: [40, 80], strokeColor: "red", originalText: "First Ferry at 7:10" };
  for (const board of [ada, ben]) assert.deepEqual(board.toJSON().shapes, { note });
});

await test("a shape that is drawn while the relay is down arrives afterwards", async () => {
  await using team = await testRelay();
  const ada = await team.device({ sub: "ada" }).open<Board, Person>("board");
  const ben = await team.device({ sub: "ben" }).open<Board, Person>("board");

  await team.stop();
  writeShape(ada, "note", NOTE);
  await team.restart();
  await team.settled();

  assert.deepEqual(ben.toJSON().shapes, { note: NOTE });
});
