import { hatch, takeLong } from "./core.js";

/** Bytes of each part of the hatch, and those for numbers where a change is told; `src/hatch.rs` says the same. */
const BYTES = 512;
const NUMBERS = 16;
const UNITS = BYTES / 2;
/** A copy by `set` or `slice` takes as long as that of so many bytes one by one. */
const FEW = 64;

let memory: WebAssembly.Memory | undefined;
let bytes = new Uint8Array();
let units = new Uint16Array();
let words = new Int32Array();
let told = new Uint32Array();
let toldUnits = new Uint16Array();

/**
 * Says where the module is. The hatch is a piece of its memory that both sides know: short strings and bytes are handed
 * through it without anything being allocated on the way.
 */
export function openHatch(of: WebAssembly.Memory): void {
  memory = of;
}

/** Memory that grew has another buffer. */
function look(): void {
  if (bytes.length === 0) lookAnew();
}

function lookAnew(): void {
  if (memory === undefined) return;
  const at = hatch();
  bytes = new Uint8Array(memory.buffer, at, BYTES);
  units = new Uint16Array(memory.buffer, at, UNITS);
  words = new Int32Array(memory.buffer, at, BYTES / 4);
  told = new Uint32Array(memory.buffer, at + BYTES, NUMBERS / 4);
  toldUnits = new Uint16Array(memory.buffer, at + BYTES + NUMBERS, (BYTES - NUMBERS) / 2);
}

/** Puts a string from `start` on; whether it fits. */
export function putString(text: string, start = 0): boolean {
  const { length } = text;
  if (start + length > UNITS) return false;
  look();
  for (let i = 0; i < length; i++) units[start + i] = text.charCodeAt(i);
  return true;
}

/** What the module has put there of one change: where, how much went, how much came. */
export function takeNumbers(): [at: number, deleted: number, inserted: number] {
  look();
  return [told[0] as number, told[1] as number, told[2] as number];
}

/** The string that goes with it. */
export function takeString(): string {
  look();
  const length = told[2] as number;
  if (length === 1) return String.fromCharCode(toldUnits[0] as number);
  return String.fromCharCode(...toldUnits.subarray(0, length));
}

/** The changed keys of a map, which the module has put there each after its length. */
export function takeKeys(): string[] {
  look();
  const keys: string[] = [];
  for (let at = 0; at < (told[2] as number); ) {
    let key = "";
    for (let left = toldUnits[at++] as number; left > 0; left--) key += String.fromCharCode(toldUnits[at++] as number);
    keys.push(key);
  }
  return keys;
}

/** Puts bytes; whether they fit. */
export function putBytes(from: Uint8Array): boolean {
  const { length } = from;
  if (length > BYTES) return false;
  look();
  if (length > FEW) bytes.set(from);
  else for (let i = 0; i < length; i++) bytes[i] = from[i] as number;
  return true;
}

/** The bytes that the module has handed out. */
export function takeBytes(length: number): Uint8Array {
  if (length > BYTES) return takeLong();
  look();
  if (length > FEW) return bytes.slice(0, length);
  const taken = new Uint8Array(length);
  for (let i = 0; i < length; i++) taken[i] = bytes[i] as number;
  return taken;
}

/** As {@link takeBytes}, but the result is valid only until the next call of the module. */
export function viewBytes(length: number): Uint8Array {
  if (length > BYTES) return takeLong();
  look();
  return bytes;
}

/** The same memory as 32-bit words. */
export function wordsOf(from: Uint8Array): Int32Array {
  return from === bytes ? words : new Int32Array(from.buffer, from.byteOffset, from.length >> 2);
}

/** What a value is, if it is of the kinds that come most; -1 if not. A string is put from `start` on. */
export function putValue(value: unknown, start = 0): -1 | 0 | 1 | 2 | 3 {
  switch (typeof value) {
    case "number": return 2;
    case "string": return putString(value, start) ? 3 : -1;
    case "boolean": return 1;
    default: return value === null ? 0 : -1;
  }
}

/** The number that goes with it. */
export function numberOf(value: unknown): number {
  return typeof value === "string" ? value.length : Number(value);
}
