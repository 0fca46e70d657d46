// @vitest-environment happy-dom
/** Event sequences that Chromium cannot be made to send. compositions.test.ts has the tests in a browser. */
import { afterEach, expect, test, vi } from "vitest";

import { open } from "driftwood-sync";
import { bindTextarea } from "driftwood-sync/textarea";
import { closeAfter, meet } from "./editors.js";

let count = 0;
afterEach(() => void vi.useRealTimers());

async function boundField(content: string, tag: "textarea" | "input" = "textarea") {
  const [doc, other] = [await open(`field-${count++}`), await open(`field-${count++}`)];
  const [text, field] = [doc.text("body"), document.body.appendChild(document.createElement(tag))];
  other.text("body").insert(0, content);
  meet({ doc }, { doc: other });
  closeAfter({ doc, text, view: { destroy: bindTextarea(field, text) } });
  closeAfter({ doc: other, text, view: { destroy: () => field.remove() } });
  vi.useFakeTimers();
  const prependRemotely = (words: string): void => {
    other.text("body").insert(0, words);
    meet({ doc }, { doc: other });
  };
  /** Sends an event as the browser does. */
  const fire = (type: string, fields: object = {}, target: EventTarget = field): void => {
    const event = new Event(type, { bubbles: true, cancelable: true });
    for (const [name, value] of Object.entries({ isTrusted: true, ...fields }))
      Object.defineProperty(event, name, { value });
    target.dispatchEvent(event);
  };
  return { doc, text, field, fire, prependRemotely };
}

test.each(["textarea", "input"] as const)("a value that the browser restores in a %s is not stored", async (tag) => {
  const { doc, text, field, fire } = await boundField("Buy milk and eggs", tag);
  const version = doc.version();
  field.value = "Buy milk";
  fire("input", { inputType: "" });
  expect([field.value, doc.version()]).toEqual(["Buy milk and eggs", version]);
  field.value += "!";
  fire("input", { isTrusted: false });
  expect(text.toString()).toBe("Buy milk and eggs!");
});

test("a suggestion that the user picks for an input is stored", async () => {
  const { text, field, fire } = await boundField("Li", "input");
  fire("pointerdown");
  field.value = "Lisbon";
  fire("input");
  expect(text.toString()).toBe("Lisbon");
});

test("binding a field to another text ends its first binding", async () => {
  const { doc, text, field, fire } = await boundField("Buy milk");
  doc.text("calls").insert(0, "Call Ben");
  const unbind = bindTextarea(field, doc.text("calls"));
  fire("beforeinput");
  field.value += "!";
  fire("input", { inputType: "insertText" });
  unbind();
  expect([text.toString(), doc.text("calls").toString()]).toEqual(["Buy milk", "Call Ben!"]);
});

test("a cancelled drag holds nothing back", async () => {
  const { field, fire, prependRemotely } = await boundField("milk");
  document.addEventListener("dragstart", (event) => event.preventDefault(), { once: true });
  fire("dragstart");
  prependRemotely("Buy ");
  expect(field.value).toBe("Buy milk");
});

test.each(["the next click", "the limit"])("a drag without an end waits until %s", async (end) => {
  const { field, fire, prependRemotely } = await boundField("milk");
  fire("dragstart");
  prependRemotely("Buy ");
  for (let second = 0; second < 60; second += 1) {
    vi.advanceTimersByTime(1_000);
    fire("drag");
  }
  expect(field.value).toBe("milk");
  if (end === "the next click") fire("pointerdown", {}, document.body);
  vi.advanceTimersByTime(end === "the limit" ? 30_000 : 0);
  expect(field.value).toBe("Buy milk");
  prependRemotely("> ");
  expect(field.value).toBe("> Buy milk");
});

test("a composition that only rests on a word ends after a few seconds, and stores nothing", async () => {
  const { text, field, fire, prependRemotely } = await boundField("milk");
  fire("compositionstart", { data: "" });
  fire("compositionupdate", { data: "milk" });
  prependRemotely("Buy ");
  vi.advanceTimersByTime(5_000);
  expect([field.value, text.toString()]).toEqual(["Buy milk", "Buy milk"]);
});

test("a pending word is left alone for as long as the user works on it", async () => {
  const { text, field, fire, prependRemotely } = await boundField("");
  fire("compositionstart", { data: "" });
  for (const word of ["n", "ni", "ni h", "ni hao", "你好"]) {
    fire("compositionupdate", { data: word });
    field.value = word;
    fire("input", { inputType: "insertCompositionText" });
    if (word === "n") prependRemotely("> ");
    vi.advanceTimersByTime(20_000);
    expect(field.value).toBe(word);
  }
  fire("compositionend");
  vi.advanceTimersByTime(0);
  expect(field.value).toBe(text.toString());
  expect(field.value.replace("> ", "")).toBe("你好");
});
