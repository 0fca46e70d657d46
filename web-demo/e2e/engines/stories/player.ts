/** Plays the steps of a story in a browser, and checks that no word is lost and no tab is locked out. */
import type { OpenOptions } from "driftwood-sync";
import type { Browser } from "../harness/browser";
import type { Action, Tab } from "../harness/tab";
import { expect } from "../harness/test";
import type { Step, Typing } from "./story";

const NAME = "note";

/** A killed process or a slow machine explains these events. A failed read of the outbox causes the last one. */
const EXPECTED_EVENT = /^STORAGE_(FAILED|UNAVAILABLE|RECOVERED):|^UPLOAD_FAILED: .*\(STORAGE_(FAILED|UNAVAILABLE)\)$/;

const wordsOf = (text: string): string[] => text.match(/<\w+>/g) ?? [];

/** Starts the typing if the page has the document, and reports each word when it is saved. */
const startTyping: Action<Typing, void> = ({ append, doc, report }, { words, gapMs, capture }) => {
  if (doc === undefined) return;
  const typeNext = (): void => {
    const word = words.shift();
    // `saved` rejects while the document is in memory. Such a word is not reported.
    if (word !== undefined)
      append(word)
        .saved("local")
        .then(
          () => report(word),
          () => undefined,
        );
  };
  const timer = setInterval(() => (words.length > 0 ? typeNext() : clearInterval(timer)), gapMs);
  addEventListener(
    "pagehide",
    () => {
      while (words.length > 0) typeNext();
    },
    { capture, once: true },
  );
  typeNext();
};

/** A place for a tab. A new tab takes the place of one that is killed. */
interface Seat {
  tab: Tab;
  /** The words that the current page has typed, or will have typed when it is hidden. */
  typed: string[];
  /** The words of the earlier pages that ended with `pagehide`. */
  left: string[];
}

export class Player {
  #seats: Seat[] = [];
  /** Every tab of the story, for its reports. */
  readonly #tabs: Tab[] = [];
  readonly #saved = new Set<string>();

  constructor(
    private readonly device: Browser,
    private readonly openTab: () => Promise<Tab>,
    private readonly options: OpenOptions,
  ) {}

  async start(tabs: number): Promise<void> {
    this.#seats = await Promise.all(
      Array.from({ length: tabs }, async () => ({ tab: await this.#newTab(), typed: [], left: [] })),
    );
    await Promise.all(this.#seats.map((seat) => this.#open(seat)));
  }

  async play(step: Step): Promise<void> {
    if (step.kind === "leave all") return this.#leaveAll();
    const seat = this.#seats[step.tab]!;
    if (step.kind === "open") return this.#open(seat);
    if (step.kind === "save") return this.#save(seat, step.word);
    // Back also starts from pages that never load the package.
    if (step.kind !== "back") await this.#open(seat);
    const { tab } = seat;
    const { typing } = step;
    if (await this.#hasDocument(seat)) seat.typed.push(...typing.words);
    const type = (): Promise<void> => tab.run(startTyping, typing);
    switch (step.kind) {
      case "type":
        return type();
      case "reload":
        return this.#leave(seat, tab.reload(startTyping, typing));
      case "link":
        return this.#leave(seat, tab.followLink(startTyping, typing));
      case "back":
        return this.#leave(seat, tab.back(startTyping, typing));
      case "kill tab":
        await this.device.killTab(tab, type);
        return this.#replaceTab(seat);
      case "kill storage":
        await type();
        this.#excuseUnsaved();
        return this.device.killStorageProcess();
      case "kill browser":
        await type();
        this.#excuseUnsaved();
        await this.device.restart();
        await Promise.all(this.#seats.map((each) => this.#replaceTab(each)));
    }
  }

  /** Has each tab save a word. Then a page without siblings or a relay must find everything on the device. */
  async finish(): Promise<void> {
    await Promise.all(this.#seats.map((seat, index) => this.#save(seat, `<end${index}>`)));
    await this.#leaveAll();
    const expected = [...this.#savedWords(), ...this.#seats.flatMap(({ left }) => left)];
    const text = await this.#seats[0]!.tab.read(NAME);
    const words = wordsOf(text);
    expect(
      expected.filter((word) => !words.includes(word)),
      "words that are lost in the end",
    ).toEqual([]);
    expect([...new Set(words)].join(""), "the text has only whole words, and each once").toBe(text);
  }

  async #leave(seat: Seat, navigation: Promise<void>): Promise<void> {
    await navigation;
    seat.left.push(...seat.typed.splice(0));
  }

  async #leaveAll(): Promise<void> {
    await Promise.all(this.#seats.map((seat) => this.#leave(seat, seat.tab.followLink())));
  }

  /** A browser writes `localStorage` to disk lazily, so only saved words are certain to outlast the process that holds it. */
  #excuseUnsaved(): void {
    for (const seat of this.#seats) seat.left = [];
  }

  async #replaceTab(seat: Seat): Promise<void> {
    seat.tab = await this.#newTab();
    seat.typed = [];
  }

  async #newTab(): Promise<Tab> {
    const tab = await this.openTab();
    this.#tabs.push(tab);
    return tab;
  }

  #savedWords(): string[] {
    return [...new Set([...this.#saved, ...this.#tabs.flatMap(({ reports }) => reports)])];
  }

  #hasDocument({ tab }: Seat): Promise<boolean> {
    return tab.run(({ doc }) => doc !== undefined);
  }

  /** Opens the document unless the page has it, and checks its content. */
  async #open(seat: Seat): Promise<void> {
    if (await this.#hasDocument(seat)) return;
    const saved = this.#savedWords();
    const missingFrom = (text: string, words: string[]): string[] => words.filter((word) => !text.includes(word));
    const text = await seat.tab.read(NAME, this.options);
    expect(missingFrom(text, saved), "saved words that are missing from the opened document").toEqual([]);
    if (missingFrom(text, seat.left).length === 0) return;
    // Such a word can depend on a sibling's word that is not stored yet.
    const missing = async (): Promise<string[]> => missingFrom(await seat.tab.text(), seat.left);
    await expect.poll(missing, "words of earlier pages that are missing from the opened document").toEqual([]);
  }

  async #save(seat: Seat, word: string): Promise<void> {
    await this.#open(seat);
    const { text, events } = await seat.tab.run(async ({ append, doc, events }, word) => {
      append(word);
      const text = doc.text("body").toString();
      await doc.saved("local");
      return { text, events };
    }, word);
    for (const each of wordsOf(text)) this.#saved.add(each);
    expect(
      events.filter((event) => !EXPECTED_EVENT.test(event)),
      "unexpected events",
    ).toEqual([]);
  }
}
