// A story fails only on the errors that these rules leave unexplained, so no story notices a rule that accepts too much.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Excuses } from "./excuses.mjs";

const forbidden = { code: "FORBIDDEN", message: "no access" };
const overQuota = { code: "UPLOAD_FAILED", message: "the changes remain unsent: no room (QUOTA_BYTES)" };
const download = { code: "DOWNLOAD_FAILED", message: "1 documents could not be downloaded" };
const explained = (/** @type {Excuses} */ excuses) =>
  [forbidden, overQuota, download].filter((error) => excuses.explains(error));

await test("a failed background transfer needs a fault that explains its cause", () => {
  const excuses = new Excuses();
  excuses.grant(["closing", "disconnected"], 1);
  assert.deepEqual(explained(excuses), []);
  excuses.grant(["reducedRight"], 2);
  assert.deepEqual(explained(excuses), [forbidden, download]);
  excuses.grant(["quota"], 3);
  assert.deepEqual(explained(excuses), [forbidden, overQuota, download]);
});

await test("a recovery withdraws only the excuses of faults that had ended before it", () => {
  const excuses = new Excuses();
  excuses.grant(["reducedRight", "quota"], 1);
  excuses.grant(["quota"], 2);
  assert.deepEqual(excuses.withdrawBefore(2), ["reducedRight"]);
  assert.deepEqual(explained(excuses), [overQuota, download]);
  assert.deepEqual(excuses.withdrawBefore(3), ["quota"]);
  assert.deepEqual(explained(excuses), []);
});
