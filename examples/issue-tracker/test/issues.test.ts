/** The data model, the rules and the bot, on a real relay. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type TestDevice, testRelay } from "driftwood-sync/testing";
import { prepareRules } from "../server/rules.ts";
import { type Issues, labelBugs } from "../server/triage.ts";
import { keep, PREFIX, workspaceOptions } from "../shared/issue.ts";

const NAME = `${PREFIX}1`;
const rules = prepareRules();

const issuesOn = (device: TestDevice): Promise<Issues> => device.workspace(PREFIX, { ...workspaceOptions, keep });

async function create(issues: Issues, title: string): Promise<void> {
  await issues.update([NAME], (issue) => {
    issue.map("meta").assign({ state: "Open", created: Date.now() });
    issue.map("meta").text("title").insert(0, title);
  });
}

await test("an offline edit survives a restart, and merges with a colleague's", async () => {
  await using team = await testRelay({ rules });
  const laptop = team.device({ sub: "ben", member: true });
  const [ada, ben] = [await issuesOn(team.device({ sub: "ada", member: true })), await issuesOn(laptop)];
  await create(ada, "the map");
  await team.settled();

  laptop.offline(true);
  await ben.update([NAME], (issue) => issue.map("meta").text("title").insert(0, "Redraw "));
  await ada.update([NAME], (issue) => issue.map("meta").text("title").insert(4, "harbour "));
  await laptop.restart();
  laptop.offline(false);
  await team.settled();

  assert.equal(ada.summaries().get(NAME)?.title, "Redraw the harbour map");
});

await test("a finished issue has a row on a new device, and downloads when a colleague reopens it", async () => {
  await using team = await testRelay({ rules });
  const ada = await issuesOn(team.device({ sub: "ada", member: true }));
  await create(ada, "Publish the timetable");
  await ada.update([NAME], (issue) => issue.map("meta").set("state", "Done"));
  await team.settled();

  const laptop = team.device({ sub: "ben", member: true });
  await issuesOn(laptop);
  await team.settled();
  laptop.offline(true);
  await laptop.restart();
  const ben = await issuesOn(laptop);
  assert.equal(ben.summaries().get(NAME)?.title, "Publish the timetable");
  assert.equal(ben.isStored(NAME), false);
  await assert.rejects(ben.read(NAME), { code: "OFFLINE" });

  laptop.offline(false);
  await ada.update([NAME], (issue) => issue.map("meta").set("state", "Open"));
  await team.settled();
  assert.equal(ben.isStored(NAME), true);
});

await test("a guest cannot change an issue's state", async () => {
  await using team = await testRelay({ rules });
  const ada = await issuesOn(team.device({ sub: "ada", member: true }));
  await create(ada, "Add tickets for bicycles");
  await team.settled();

  const gil = await issuesOn(team.device({ sub: "gil", member: false }));
  await gil.update([NAME], (issue) => issue.map("meta").set("state", "Done"));
  await team.settled();

  assert.equal((await gil.refused())[0]?.message, "Only members can change an issue's state.");
  assert.equal(ada.summaries().get(NAME)?.state, "Open");
});

await test("the bot labels a crash", async () => {
  await using team = await testRelay({ rules });
  labelBugs(await team.device({ sub: "bot", member: true }).workspace(PREFIX, workspaceOptions));
  const ada = await issuesOn(team.device({ sub: "ada", member: true }));

  await create(ada, "Checkout crashes");
  await team.settled();

  assert.deepEqual(ada.summaries().get(NAME)?.labels, ["bug"]);
});
