/** The table of one area: each contender's median, and Driftwood's ratio to the others with its spread. */

/** @param {number[]} values @returns {number} */
export function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** @param {number} value */
const shown = (value) =>
  value >= 100 ? Math.round(value).toLocaleString("en") : value.toPrecision(value >= 10 ? 3 : 2);

/** Divides the values of each round. @param {number[] | undefined} ours @param {number[] | undefined} theirs */
function ratio(ours = [], theirs = []) {
  const ratios = ours.slice(0, theirs.length).map((value, round) => value / theirs[round]);
  if (ratios.length === 0) return "";
  const [low, middle, high] = [Math.min(...ratios), median(ratios), Math.max(...ratios)].map(shown);
  return (median(ratios) > 1 ? `**${middle}**` : middle) + (low === high ? "" : ` (${low} to ${high})`);
}

/**
 * @param {string} area
 * @param {Record<string, Record<string, number[]>>} results The values of each round, by contender and row. Driftwood comes first.
 * @returns {string} Markdown.
 */
export function report(area, results) {
  const [ours, ...others] = Object.keys(results);
  const line = (/** @type {string[]} */ cells) => `| ${cells.join(" | ")} |`;
  const rows = new Set(Object.values(results).flatMap(Object.keys));
  const lines = Array.from(rows, (row) =>
    line([
      row,
      ...Object.values(results).map((it) => (row in it ? shown(median(it[row])) : "not finished")),
      ...others.map((other) => ratio(results[ours][row], results[other][row])),
    ]),
  );
  const heads = [ours, ...others, ...others.map((other) => `ratio to ${other}`)];
  return [`### ${area}\n`, line(["measure", ...heads]), line([":-", ...heads.map(() => "-:")]), ...lines, ""].join(
    "\n",
  );
}
