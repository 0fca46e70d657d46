import { expect, onRelay, test } from "./fixtures";

test("the only document is uploaded when it was closed before the relay answered", async ({ tab, relay }) => {
  await tab.run(() => {
    const held = [];
    const send = Object.getOwnPropertyDescriptor(WebSocket.prototype, "send").value;
    WebSocket.prototype.send = function (frame) {
      held.push([this, frame.slice()]);
    };
    window.releaseFrames = () => {
      WebSocket.prototype.send = send;
      for (const [socket, frame] of held) socket.send(frame);
    };
  });
  await tab.edit("note", { relay: relay.url }, "early");
  await tab.run(() => releaseFrames());
  await expect.poll(() => tab.call("unsent")).toEqual([]);
  expect(await onRelay(relay, "note")).toBe("early");
});
