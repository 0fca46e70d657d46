/** The whiteboard example, installed and started as the manual says. */
import { expect } from "@playwright/test";
import { expectAccessible, tabTo } from "./support/accessibility";
import { expectShapes, test } from "./support/whiteboard";

// The tests share one installation, so they run in order in one worker. Each has its own board.
test.describe.configure({ mode: "default" });
test.skip(process.platform === "win32", "needs a POSIX shell");

const RED = [255, 0, 0];

test("the example type-checks and passes its own tests with the packed packages", async ({ whiteboard }) => {
  await expect(whiteboard.project.run("npm run check")).resolves.not.toContain("error");
  await expect(whiteboard.project.run("npm test")).resolves.toMatch(/ pass [1-9]/);
});

test("two users drag at once, and see each other's cursors and selections", { tag: "@full" }, async ({ join }) => {
  const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
  await ada.draw([300, 150]);
  await expectShapes([ben], [{ x: 300, y: 150 }]);
  await ben.draw([600, 150]);
  await expectShapes([ada], [{ x: 300 }, { x: 600 }]);

  await Promise.all([ada.press([350, 200]), ben.press([650, 200])]);
  for (const y of [220, 260, 300]) await Promise.all([ada.move([360, y]), ben.move([640, y + 10])]);
  await expectShapes(
    [ada, ben],
    [
      { x: 310, y: 250 },
      { x: 590, y: 260 },
    ],
  );
  const { id } = (await ada.shapes())[0]!;
  await expect
    .poll(() => ben.others())
    .toMatchObject([{ username: "Ada", pointer: { x: 360, y: 300 }, selectedElementIds: { [id]: true } }]);
  await ben.page.mouse.up();

  // Ben fills the shape that Ada is still dragging.
  await ben.page.mouse.click(335, 250);
  await ben.page.getByTitle("#ffc9c9").click();
  await expectShapes([ada], [{ backgroundColor: "#ffc9c9" }, {}]);
  await ada.move([400, 350]);
  await ada.page.mouse.up();
  await expectShapes(
    [ada, ben],
    [
      { x: 350, y: 300, backgroundColor: "#ffc9c9" },
      { x: 590, y: 260 },
    ],
  );

  // Both drag one shape, Ada along x and Ben along y. One of the two positions wins whole.
  await Promise.all([ada.setOffline(true), ben.setOffline(true)]);
  await Promise.all([ada.drag([400, 350], [450, 350]), ben.drag([400, 350], [400, 400])]);
  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);
  await expect(async () => expect(await ada.shapes()).toEqual(await ben.shapes())).toPass();
  const { x, y } = (await ada.shapes())[0]!;
  expect([
    [400, 300],
    [350, 350],
  ]).toContainEqual([x, y]);
});

test(
  "undo reverts one gesture of this user, and removes a created shape that the other user has moved",
  { tag: "@full" },
  async ({ join }) => {
    const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
    await ada.draw([300, 150]);
    await expectShapes([ben], [{ x: 300, y: 150 }]);
    await expect(ben.undo).toBeDisabled();

    // Ben draws and Ada presses a key in the middle of her drag.
    await ada.press([350, 200]);
    await ada.move([350, 250]);
    await ben.draw([600, 150]);
    await expectShapes([ada], [{ y: 200 }, { x: 600 }]);
    await ada.page.keyboard.press("Shift");
    await ada.move([350, 350]);
    await ada.page.mouse.up();
    await expectShapes([ada, ben], [{ y: 300 }, { x: 600 }]);

    await ada.page.keyboard.press("ControlOrMeta+z");
    await expectShapes([ada, ben], [{ y: 150 }, { x: 600 }]);
    await ada.page.keyboard.press("ControlOrMeta+Shift+z");
    await expectShapes([ada, ben], [{ y: 300 }, { x: 600 }]);
    await ada.undo.click();
    await expectShapes([ada, ben], [{ y: 150 }, { x: 600 }]);

    await ben.drag([325, 150], [375, 250]);
    await expectShapes([ada, ben], [{ x: 350, y: 250 }, { x: 600 }]);
    await ada.undo.click();
    await expectShapes([ada, ben], [{ x: 600 }]);
    for (const device of [ada, ben]) expect(await device.records("shapes")).toHaveLength(1);
    await expect(ada.undo).toBeDisabled();
    await ada.redo.click();
    await expectShapes([ada, ben], [{ x: 350, y: 250 }, { x: 600 }]);
  },
);

test("a deletion hides a shape that was moved concurrently, and concurrent shapes stack in one order", async ({
  join,
}) => {
  const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
  await ada.draw([300, 150]);
  await expectShapes([ben], [{ x: 300 }]);
  await Promise.all([ada.setOffline(true), ben.setOffline(true)]);
  await ben.drag([325, 150], [325, 350]);
  await ben.draw([650, 200]);
  await ada.draw([600, 150]);
  await ada.page.mouse.click(325, 150);
  await ada.page.keyboard.press("Delete");
  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);

  await expectShapes([ada, ben], [{}, {}]);
  await expect(async () => expect(await ada.shapes()).toEqual(await ben.shapes())).toPass();
  expect(await ada.records("shapes")).toHaveLength(2);
  // Both new shapes had the same index. Renumbering one of them is not an undo step.
  await ada.undo.click();
  await expectShapes([ada, ben], [{ x: 300, y: 350, width: 100 }, {}, {}]);
});

test(
  "a label follows its shape and outlives it, and an open text editor follows remote edits",
  { tag: "@full" },
  async ({ join }) => {
    const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
    await ada.draw([300, 150]);
    await expectShapes([ben], [{ x: 300 }]);
    // Ben cannot load the font offline, and Ada's editor would resize a text that was measured in another font.
    await Promise.all([ada.loadFont(), ben.loadFont()]);
    await ben.setOffline(true);
    await ada.drag([325, 150], [325, 350]);
    await ben.page.mouse.click(325, 150);
    await ben.write("Ferry");
    await ben.undo.click();
    await expect(ben.undo).toBeDisabled();
    await ben.redo.click();
    await ben.setOffline(false);
    await expectShapes([ada, ben], [{ y: 350 }, { text: "Ferry", y: 387.5 }]);

    await ada.openEditor();
    await ben.write("Pier");
    await expect(ada.editor).toHaveValue("Pier");
    await ada.editor.press("Escape");
    await ada.undo.click();
    await expectShapes([ada, ben], [{ y: 150 }, { text: "Pier", y: 187.5 }]);
    await ada.undo.click();
    await expectShapes([ada, ben], [{ text: "Pier" }]);

    // Both select the former label. Ben deletes it while Ada is editing it.
    for (const { page } of [ada, ben]) await page.keyboard.press("ControlOrMeta+a");
    await ada.openEditor();
    await ben.page.keyboard.press("Delete");
    await expect(ada.editor).toHaveCount(0);
    await expect(ada.page.locator(".Toast")).toContainText("Another user deleted the text");
    // As shortcuts, these keys would add an ellipse.
    await ada.page.keyboard.type("o\n");
    await ada.page.keyboard.press("Escape");
    await ada.draw([600, 150]);
    await expectShapes([ada, ben], [{ type: "rectangle", x: 600 }]);
  },
);

test("two users' typing in one label merges, offline and in open editors", async ({ join }) => {
  const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
  await Promise.all([ada.loadFont(), ben.loadFont()]);
  await ada.draw([300, 150]);
  await expectShapes([ben], [{}]);

  // Both give the shape its first label, Ada with Enter and Ben with a double click.
  await ada.openEditor();
  await ben.page.mouse.dblclick(350, 200);
  await expect(ben.editor).toBeFocused();
  await ada.page.keyboard.type("nt");
  await expect(ben.editor).toHaveValue("nt");
  await ben.page.keyboard.type("Te");
  await expect(ada.editor).toHaveValue("Tent");
  for (const { editor } of [ada, ben]) await editor.press("Escape");
  await expectShapes([ada, ben], [{}, { text: "Tent" }]);

  await Promise.all([ada.setOffline(true), ben.setOffline(true)]);
  await Promise.all([ada.write("Green Tent"), ben.write("Tent for four")]);
  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);
  await expectShapes([ada, ben], [{}, { text: "Green\nTent for\nfour", height: 75 }]);

  await Promise.all([ada.openEditor(), ben.openEditor()]);
  await ada.editor.press("ControlOrMeta+End");
  await ben.editor.press("ControlOrMeta+Home");
  await ben.page.keyboard.type("A ");
  await expect(ada.editor).toHaveValue("A Green Tent for four");
  await ada.page.keyboard.type("!");
  await expect(ben.editor).toHaveValue("A Green Tent for four!");

  // Ada's edits on both sides of Ben's caret arrive together.
  await ada.setOffline(true);
  await ada.editor.fill("1: A Green Tent for four!!");
  await ada.setOffline(false);
  await expect(ben.editor).toHaveValue("1: A Green Tent for four!!");
  await ben.page.keyboard.type("Big ");
  await expect(ada.editor).toHaveValue("1: A Big Green Tent for four!!");

  // Both remove the label, and write a new one offline.
  await ada.editor.fill("");
  await ada.editor.press("Escape");
  await expect(ben.editor).toHaveCount(0);
  await ben.page.keyboard.press("Escape");
  await expectShapes([ada, ben], [{}]);
  for (const device of [ada, ben]) {
    await device.setOffline(true);
    await device.page.keyboard.press("n");
    await device.write(device === ada ? "Up" : "Go");
  }
  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);
  await expect.poll(async () => (await ada.shapes())[1]?.text).toMatch(/^(UpGo|GoUp)$/);
  await expectShapes([ben], await ada.shapes());
  expect(await ben.records("shapes")).toHaveLength(2);
});

test("the board works with the keyboard alone, fits a phone and passes axe", { tag: "@full" }, async ({ join }) => {
  const ada = await join("Ada");
  const { page } = ada;
  const press = async (...keys: string[]): Promise<void> => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await expectAccessible(page, "empty board");
  await press("r", "Enter", "Shift+ArrowLeft");
  await ada.write("Ferry");
  await expectShapes([ada], [{ type: "rectangle", x: 445, y: 250 }, { text: "Ferry" }]);
  await press("ControlOrMeta+ArrowRight");
  await expect
    .poll(async () => (await ada.shapes()).map(({ type }) => type).sort())
    .toEqual(["arrow", "rectangle", "rectangle", "text"]);
  await tabTo(page.getByRole("radio", { name: "Selection" }));
  await expect(page.getByText("N selects the next one")).toHaveCSS("opacity", "1");
  await expectAccessible(page, "selected shape");
  await page.emulateMedia({ colorScheme: "dark" });
  await expect(page.locator(".excalidraw.theme--dark")).toBeVisible();

  await press("o", "Enter", "n");
  await expect.poll(() => ada.shapes()).toHaveLength(5);
  await press("Delete");
  await expect.poll(() => ada.shapes()).toHaveLength(3);
  await tabTo(ada.undo);
  await press("Enter");
  await expect.poll(() => ada.shapes()).toContainEqual(expect.objectContaining({ text: "Ferry" }));
  await tabTo(page.getByRole("button", { name: "Menu", exact: true }));
  await press("Enter");
  await expectAccessible(page, "menu");
});

test(
  "a key that is pressed while an arrow's end is dragged does not split the undo step",
  { tag: "@full" },
  async ({ join }) => {
    const ada = await join("Ada");
    await ada.page.keyboard.press("a");
    await ada.drag([400, 200], [500, 200], [600, 200]);
    await ada.press([600, 200]);
    await ada.move([650, 250]);
    await expectShapes([ada], [{ width: 250, height: 50 }]);
    await ada.page.keyboard.press("Shift");
    await ada.move([700, 300]);
    await ada.page.mouse.up();
    await expectShapes([ada], [{ width: 300, height: 100 }]);
    await ada.undo.click();
    await expectShapes([ada], [{ width: 200, height: 0 }]);
  },
);

test(
  "a picture reaches the other user and is one undo step, and a damaged one is reported in a user's words",
  { tag: "@full" },
  async ({ join }) => {
    const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
    await ada.dropPicture([500, 300]);
    await expectShapes([ada, ben], [{ type: "image", width: 80, height: 60 }]);
    await expect.poll(() => ben.pixel([500, 300])).toEqual(RED);

    await ada.undo.click();
    await expectShapes([ada, ben], []);
    await ada.redo.click();
    await expect.poll(() => ada.pixel([500, 300])).toEqual(RED);

    await ben.page.route("**/api/**", async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.body()).reverse() });
    });
    await ada.dropPicture([700, 300], "blue");
    const toast = ben.page.locator(".Toast");
    await expect(toast).toHaveText("A picture could not be loaded. Reload the page, or add the picture again.");
    await toast.getByRole("button").click();
  },
);

test("edits survive a reload while the server and the relay are down", async ({ join, whiteboard }) => {
  const [ada, ben] = await Promise.all([join("Ada", { serviceWorkers: "allow" }), join("Ben")]);
  await ada.page.waitForFunction(() => navigator.serviceWorker.controller !== null);
  await whiteboard.stop();
  for (const { status } of [ada, ben]) await expect(status).toHaveText("Offline");

  await ada.dropPicture([500, 400]);
  await expect.poll(() => ada.records("pictures")).toHaveLength(1);
  await ada.page.mouse.dblclick(300, 150);
  await ada.editor.fill("Ferry");
  await ada.page.keyboard.press("Escape");
  await ben.draw([600, 150]);

  await ada.reload();
  await expectShapes([ada], [{ type: "image" }, { text: "Ferry" }]);
  await expect.poll(() => ada.pixel([500, 400])).toEqual(RED);
  await ada.page.waitForFunction(() =>
    [...document.fonts].some(({ family, status }) => family === "Excalifont" && status === "loaded"),
  );

  await whiteboard.start("npm run serve");
  for (const device of [ada, ben]) {
    await expect
      .poll(async () => (await device.shapes()).map(({ type }) => type).sort())
      .toEqual(["image", "rectangle", "text"]);
  }
  await expect.poll(() => ben.pixel([500, 400])).toEqual(RED);
});

test("a selection of 1,000 shapes is shared in part, and moves as one step", { tag: "@full" }, async ({ join }) => {
  const [ada, ben] = await Promise.all([join("Ada"), join("Ben")]);
  const grid = Array.from({ length: 1000 }, (_, i) => ({ x: 300 + (i % 40) * 12, y: 150 + Math.floor(i / 40) * 12 }));
  const elements = grid.map((position) => ({ type: "rectangle", width: 8, height: 8, angle: 0, ...position }));
  await ada.drop(
    [500, 300],
    "grid.excalidraw",
    `data:application/json,${JSON.stringify({ type: "excalidraw", elements })}`,
  );
  await expectShapes([ada, ben], grid);

  await ada.page.keyboard.press("ControlOrMeta+a");
  await expect
    .poll(async () => Object.keys((await ben.others())[0]?.selectedElementIds ?? {}).length)
    .toBeGreaterThan(100);
  await ada.drag([500, 300], [510, 320], [520, 340]);
  await expectShapes(
    [ben],
    grid.map(({ x, y }) => ({ x: x + 20, y: y + 40 })),
  );
  await ada.undo.click();
  await expectShapes([ada, ben], grid);
});
