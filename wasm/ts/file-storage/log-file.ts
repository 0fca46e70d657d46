/**
 * The format of the log. Integers are little-endian.
 *
 * ```text
 * log    = header frame*
 * header = magic (8)  format (4)  generation (6)  committed length (6)  CRC-32 of these (4)
 * frame  = index length (4)  CRC-32 of the index (4)  index (JSON)  values
 * ```
 *
 * A frame is one transaction. The committed length advances after `fsync`, so an invalid frame before it is damage, and one
 * after it is an interrupted write. Reads and writes are synchronous because they are small; only `fsync` waits for the disk.
 */
import { closeSync, fstatSync, fsync, ftruncateSync, openSync, readSync, writeSync } from "node:fs";
import { crc32 } from "node:zlib";

import { DriftwoodError } from "../error.js";
import { FILE_MODE } from "./files.js";
import type { Seal } from "./witness.js";

const MAGIC = "\x89DWL\r\n\x1a\n";
/** Format 1 has the same frames, and the keys of version 0.1. */
const FORMAT = 2;
export const HEADER_BYTES = 28;
const FRAME_PREFIX_BYTES = 8;

export interface Header {
  /** A random number that changes when the log is compacted. */
  readonly generation: number;
  readonly committed: number;
}

/** A value within the log, or the name of the file that holds it. */
export type Location = { readonly offset: number; readonly size: number } | string;

/** A key with its value, the name of its value's file, or `undefined` for a deletion. */
export type Entry = readonly [key: string, value: Uint8Array | string | undefined];

/** Ties a commit to the folder in which it was made; see `witness.ts`. */
export interface Provenance {
  readonly epoch: string;
  readonly seal: Seal;
}

export interface Frame {
  readonly provenance: Provenance;
  readonly changes: readonly (readonly [key: string, location: Location | undefined])[];
  readonly end: number;
}

interface FrameIndex extends Provenance {
  readonly valuesCrc: number;
  /** As {@link Entry}, with sizes in place of values. */
  readonly entries: readonly (readonly [string, number | string | null])[];
}

export class LogFile {
  readonly #descriptor: number;

  constructor(
    private readonly path: string,
    flags: "r+" | "w",
  ) {
    this.#descriptor = openSync(path, flags, FILE_MODE);
  }

  size(): number {
    return fstatSync(this.#descriptor).size;
  }

  damaged(problem: string): DriftwoodError {
    return new DriftwoodError(
      "STORE_CORRUPT",
      `${this.path} ${problem}; restore its folder from a backup, or move the folder away to sync afresh`,
    );
  }

  readHeader(): Header {
    const bytes = this.read(0, HEADER_BYTES);
    if (bytes.toString("latin1", 0, 8) !== MAGIC)
      throw this.damaged("is not a Driftwood log, or was converted as text");
    if (bytes.length < HEADER_BYTES || bytes.readUInt32LE(24) !== crc32(bytes.subarray(0, 24)))
      throw this.damaged("has a damaged header");
    if (bytes.readUInt32LE(8) > FORMAT)
      throw new DriftwoodError(
        "FORMAT_TOO_NEW",
        `${this.path} was written by a newer driftwood-sync; upgrade the package`,
      );
    return { generation: bytes.readUIntLE(12, 6), committed: bytes.readUIntLE(18, 6) };
  }

  writeHeader({ generation, committed }: Header): void {
    const bytes = Buffer.alloc(HEADER_BYTES);
    bytes.write(MAGIC, "latin1");
    bytes.writeUInt32LE(FORMAT, 8);
    bytes.writeUIntLE(generation, 12, 6);
    bytes.writeUIntLE(committed, 18, 6);
    bytes.writeUInt32LE(crc32(bytes.subarray(0, 24)), 24);
    this.write(0, bytes);
  }

  /** Returns `undefined` for an invalid frame. The values of a committed frame cannot be checked, since deleted ones are zeroed. */
  readFrame(offset: number, fileSize: number, checkValues: boolean): Frame | undefined {
    const indexStart = offset + FRAME_PREFIX_BYTES;
    if (indexStart > fileSize) return undefined;
    const prefix = this.read(offset, FRAME_PREFIX_BYTES);
    const valuesStart = indexStart + prefix.readUInt32LE(0);
    if (valuesStart === indexStart || valuesStart > fileSize) return undefined;
    const json = this.read(indexStart, valuesStart - indexStart);
    if (crc32(json) !== prefix.readUInt32LE(4)) return undefined;
    const index = JSON.parse(json.toString()) as FrameIndex;
    const frame = locate(index, valuesStart);
    if (
      frame.end > fileSize ||
      (checkValues && crc32(this.read(valuesStart, frame.end - valuesStart)) !== index.valuesCrc)
    )
      return undefined;
    return frame;
  }

  writeFrame(offset: number, provenance: Provenance, entries: readonly Entry[]): Frame {
    const values = Buffer.concat(entries.map(([, value]) => value).filter((value) => typeof value === "object"));
    const index: FrameIndex = {
      ...provenance,
      valuesCrc: crc32(values),
      entries: entries.map(([key, value]) => [key, typeof value === "object" ? value.length : (value ?? null)]),
    };
    const [prefix, json] = [Buffer.alloc(FRAME_PREFIX_BYTES), Buffer.from(JSON.stringify(index))];
    prefix.writeUInt32LE(json.length, 0);
    prefix.writeUInt32LE(crc32(json), 4);
    this.write(offset, Buffer.concat([prefix, json, values]));
    return locate(index, offset + prefix.length + json.length);
  }

  read(offset: number, size: number): Buffer {
    const bytes = Buffer.alloc(size);
    return bytes.subarray(0, readSync(this.#descriptor, bytes, 0, size, offset));
  }

  write(offset: number, bytes: Uint8Array): void {
    for (let done = 0; done < bytes.length;)
      done += writeSync(this.#descriptor, bytes, done, bytes.length - done, offset + done);
  }

  truncate(size: number): void {
    ftruncateSync(this.#descriptor, size);
  }

  sync(): Promise<void> {
    return new Promise((resolve, reject) => {
      fsync(this.#descriptor, (error) => (error ? reject(error) : resolve()));
    });
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

function locate({ epoch, seal, entries }: FrameIndex, valuesStart: number): Frame {
  let end = valuesStart;
  const changes: Frame["changes"] = entries.map(([key, value]) => {
    if (typeof value !== "number") return [key, value ?? undefined];
    end += value;
    return [key, { offset: end - value, size: value }];
  });
  return { provenance: { epoch, seal }, changes, end };
}
