import { diffWordsWithSpace } from "diff";
import type { ReactNode } from "react";

const DIFF_TIMEOUT_MS = 200;

/** The text `to`, with the words marked that differ from `from`. Returns `undefined` if the comparison takes too long. */
export function markWords(from: string, to: string): ReactNode[] | undefined {
  return diffWordsWithSpace(from, to, { timeout: DIFF_TIMEOUT_MS })?.map(({ added, removed, value }, index) =>
    added ? <ins key={index}>{value}</ins> : removed ? <del key={index}>{value}</del> : value,
  );
}
