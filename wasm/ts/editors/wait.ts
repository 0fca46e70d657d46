/**
 * Limits how long remote changes wait for a composition or a drag. Browsers do not always report the end of either, and Android
 * keyboards keep a composition open for as long as the caret rests on a word.
 */

/** For a drag, and for a word that the user has yet to convert. Ending that composition leaves the word's syllables as typed. */
const PENDING_MS = 30_000;
/** For a word that is complete as it stands. Ending that composition changes nothing that the user sees. */
const RESTING_MS = 4_000;

const CONVERTED_SCRIPTS = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Bopomofo}\p{sc=Hangul}]/u;

/** Calls `expire` once changes have waited, and the user has been idle, for the limit. */
export class WaitLimit {
  #timer: ReturnType<typeof setTimeout> | undefined;
  #limitMs = PENDING_MS;

  constructor(private readonly expire: () => void) {}

  /** A change is waiting. */
  start(): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.expire();
    }, this.#limitMs);
  }

  /** No change is waiting. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** The user is composing `word`. Without `isTyped`, the input method has only picked up a word that was there. */
  composed(word: string, isTyped: boolean): void {
    const isConverted = CONVERTED_SCRIPTS.test(word);
    // Outside Android, typed Latin letters can be pinyin, and an empty word can be pending in the input method's own window.
    const isResting = /Android/.test(globalThis.navigator?.userAgent ?? "")
      ? !(isTyped && isConverted)
      : !isTyped && !isConverted && word !== "";
    this.#renew(isResting ? RESTING_MS : PENDING_MS);
  }

  /** The user is dragging. */
  dragged(): void {
    this.#renew(PENDING_MS);
  }

  #renew(limitMs: number): void {
    this.#limitMs = limitMs;
    if (this.#timer === undefined) return;
    this.stop();
    this.start();
  }
}
