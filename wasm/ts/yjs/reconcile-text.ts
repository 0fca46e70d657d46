/** Removes the characters that concurrent imports wrote twice, and keeps the deletions and the typing in either copy. */
import { isSame } from "../prosemirror/values.js";
import type { DocText } from "../types.js";
import type { Id } from "./ids.js";
import { bestCopies, type Repair } from "./repair.js";
import { isRestyled } from "./run.js";
import { type Character, charactersOf, deleteCharacters, endsBlock, widthOf } from "./target.js";

export function reconcileText(run: Repair, text: DocText): void {
  const [{ ledger }, characters] = [run, charactersOf(text)];
  const [best, deleted] = [bestCopies(ledger, characters), deletedInOneCopy(run, text, characters)];
  // For each character that loses, the index of its better copy.
  const winners = characters.map((character, index) => {
    const winner = best.get(ledger.idAt(character));
    return winner === index ? undefined : winner;
  });
  const moves = typingToMove(run, characters, winners);
  const surplus = new Set([...moves.values()].flat());
  let [isLineEmpty, hasLost] = [true, false];
  characters.forEach((character, index) => {
    const [id, isEnd, winner] = [ledger.idAt(character), endsBlock(character.marks), characters[winners[index] ?? -1]];
    const isSurplus =
      (isEnd ? ledger.obsolete : ledger.deleted).has(id) ||
      winner !== undefined ||
      deleted.has(id) ||
      surplus.has(character);
    const differs = winner && !isSame(winner.marks, character.marks);
    if (winner && (isEnd ? (isLineEmpty ? differs : hasLost) : differs && isRestyled(ledger, id, character.marks))) {
      run.report(
        text.path(),
        "DUPLICATE",
        "two imports wrote a part of this text at once, and the two copies differ in their marks or blocks; check them",
      );
    }
    hasLost = !isEnd && (hasLost || isSurplus);
    if (isSurplus && (!isEnd || isLineEmpty)) surplus.add(character);
    else isLineEmpty = isEnd;
  });
  deleteCharacters(
    text,
    characters.filter((character) => surplus.has(character)),
  );
  if (moves.size === 0) return;

  const wanted = [...characters, undefined].flatMap((character, index) => [
    ...(moves.get(index) ?? []),
    ...(character && !surplus.has(character) ? [character] : []),
  ]);
  text.applyDelta(
    wanted.map((character) =>
      surplus.has(character)
        ? { insert: character.insert, attributes: character.marks }
        : { retain: widthOf(character.insert) },
    ),
  );
  charactersOf(text).forEach((dot, index) => {
    const old = wanted[index]!;
    if (surplus.has(old)) run.link(ledger.idAt(old) ?? run.source.clients.carried(old), dot);
  });
}

/** The items that a user has deleted from a copy of which the rest is still there. */
function deletedInOneCopy(run: Repair, text: DocText, characters: readonly Character[]): Set<Id | undefined> {
  const stretches: Character[][] = [[]];
  for (const character of characters) {
    const [stretch, isEnd] = [stretches.at(-1)!, endsBlock(character.marks)];
    if (!isEnd && run.ledger.idAt(character) === undefined) continue;
    if (stretch[0] && (isEnd || stretch[0].replica !== character.replica)) stretches.push([]);
    if (isEnd) run.reportIfDeleted(character, () => text.path());
    else stretches.at(-1)!.push(character);
  }
  const deleted = new Set<Id | undefined>();
  for (const stretch of stretches) {
    const surviving = new Set(
      stretch
        .flatMap((character) => run.rivalsOf(character))
        .flatMap(([replica, isPresent]) => (isPresent ? replica : [])),
    );
    for (const character of stretch) {
      if (run.rivalsOf(character).some(([replica, isPresent]) => !isPresent && surviving.has(replica)))
        deleted.add(run.ledger.idAt(character));
      else run.reportIfDeleted(character, () => text.path());
    }
  }
  return deleted;
}

/** What was typed inside a losing copy, by the index of the character before which it belongs. */
function typingToMove(
  { ledger }: Repair,
  characters: readonly Character[],
  winners: readonly (number | undefined)[],
): Map<number, Character[]> {
  const moves = new Map<number, Character[]>();
  let start = 0;
  characters.forEach((character, end) => {
    if (ledger.idAt(character) === undefined && !endsBlock(character.marks)) return;
    const [left, right] = [winners[start - 1], winners[end]];
    const startsLine = start === 0 || endsBlock(characters[start - 1]!.marks);
    const target = startsLine ? right : left === undefined ? undefined : left + 1;
    if (start < end && target !== undefined)
      moves.set(target, [...(moves.get(target) ?? []), ...characters.slice(start, end)]);
    start = end + 1;
  });
  return moves;
}
