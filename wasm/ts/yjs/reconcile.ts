/**
 * Removes what concurrent imports wrote twice.
 *
 * Imports of different Yjs states, or beside different Driftwood edits, write a shared item under different dots. All replicas rank the
 * copies alike and keep the best one, so concurrent passes never delete both. A pass needs neither the Yjs document nor a schema.
 */
import type { Session } from "../session.js";
import type { Container, DocList, DocMap, DocText, Value } from "../types.js";
import { draft, isImport } from "./draft.js";
import { Clients } from "./ids.js";
import { Ledger, storeRecord } from "./ledger.js";
import { pruneElement } from "./prune.js";
import { reconcileText } from "./reconcile-text.js";
import { bestCopies, Repair } from "./repair.js";
import type { Run } from "./run.js";
import {
  allDots,
  charactersOf,
  createEmpty,
  type Dot,
  dotsIn,
  elementDot,
  elementDots,
  insertContainer,
  itemAt,
  rootsOf,
  type Target,
  valuesAt,
} from "./target.js";
import type { YjsProblem } from "./types.js";

export function reconcile(session: Session): { changed: boolean; problems: YjsProblem[] } {
  const clients = new Clients();
  const ledger = new Ledger(session, clients);
  if (!ledger.hasOverlap) return { changed: false, problems: [] };
  const edit = draft(session, (copy, replica) => {
    const version = (): string => copy.ask((raw) => raw.version()).join();
    const [before, run] = [version(), new Repair(clients, ledger, allDots(copy))];
    for (const root of rootsOf(copy).values()) visit(run, root);
    run.retireAllBut(allDots(copy));
    const record = run.record();
    if (record) storeRecord(copy, replica, record, clients);
    return { changed: version() !== before, problems: run.problems };
  });
  if (edit.result.changed) edit.apply();
  return edit.result;
}

function visit(run: Repair, container: Container | undefined): void {
  if (container?.kind === "map") reconcileMap(run, container);
  else if (container?.kind === "list") reconcileList(run, container);
  else if (container?.kind === "text") reconcileText(run, container);
}

function reconcileMap(run: Repair, map: DocMap): void {
  const { ledger } = run;
  const isCurrent = (dot: Dot | undefined): boolean => !dot || !ledger.deleted.has(ledger.idAt(dot));
  for (const key of map.keys()) {
    const [visible, values] = [itemAt(map, key)?.container, valuesAt(map, key)];
    const [current, hadContent] = [values.find(isCurrent), dotsIn(visible).length > 0];
    if (current && current === values[0]) run.reportIfDeleted(current, () => [...map.path(), key]);
    visit(run, visible);
    if (visible ? dotsIn(visible).length > 0 : current === values[0]) continue;
    // One key can hold values and containers of several kinds, of which it shows one.
    const survivor = [map.map(key), map.list(key), map.text(key)].find((child) => dotsIn(child).some(isCurrent));
    if (survivor && dotsIn(survivor).every((dot) => dot && isImport(dot.replica))) {
      const rewrite = copier(run, survivor);
      map.delete(key);
      rewrite(survivor);
      visit(run, survivor);
    } else if (current && ledger.idAt(current) !== undefined) {
      map.set(key, current.value);
      relink(run, current, valuesAt(map, key)[0]!);
    } else if (!survivor && !current && (!visible || (visible.kind === "map" && hadContent))) map.delete(key);
  }
}

const isEmpty = (container: Container): boolean =>
  container.kind === "map" ? container.size === 0 : "length" in container && container.length === 0;

function relink(run: Run, old: Dot, now: Dot): void {
  const id = run.ledger.idAt(old);
  if (id !== undefined) run.link(id, now);
}

/** Reads an imported container, and returns a function that writes its content into an empty one of the same kind. */
function copier(run: Run, source: Target): (target: Target) => void {
  if (source.kind === "text") {
    const [delta, characters] = [source.toDelta(), charactersOf(source)];
    return (target) => {
      (target as DocText).applyDelta(delta);
      charactersOf(target as DocText).forEach((character, i) => relink(run, characters[i]!, character));
    };
  }
  const dotAt = (parent: DocMap | DocList, step: string | number): Dot | undefined =>
    parent.kind === "map" ? valuesAt(parent, step as string)[0] : elementDot(parent, step as number);
  const writers = (source.kind === "map" ? source.keys() : [...Array(source.length).keys()]).map((step) => {
    const [{ container, value = null }, dot] = [
      itemAt(source, step) as { container?: Target; value?: Value },
      dotAt(source, step),
    ];
    const fill = container && (isEmpty(container) ? createEmpty : copier(run, container));
    return (target: DocMap | DocList): void => {
      if (container)
        fill!(
          target.kind === "map"
            ? target[container.kind](step as string)
            : insertContainer(target, step as number, container.kind),
        );
      else if (target.kind === "map") target.set(step as string, value);
      else target.push(value);
      const now = dotAt(target, step);
      if (dot && now) relink(run, dot, now);
    };
  });
  return (target) => writers.forEach((write) => write(target as DocMap | DocList));
}

function reconcileList(run: Repair, list: DocList): void {
  const [{ ledger }, dots] = [run, elementDots(list)];
  const [best, containers] = [bestCopies(ledger, dots), dots.map((_, index) => itemAt(list, index)?.container)];
  for (let index = dots.length - 1; index >= 0; index -= 1) {
    const id = ledger.idAt(dots[index]!);
    const winner = best.get(id) ?? index;
    run.reportIfDeleted(dots[index]!, () => [...list.path(), index]);
    if (ledger.obsolete.has(id)) pruneElement(list, index, run.isImported);
    else if (winner === index) visit(run, containers[index]);
    else if (isCovered(ledger, containers[index], containers[winner], dots[winner]!)) list.delete(index);
    else
      run.report(
        [...list.path(), index],
        "DUPLICATE",
        "two imports wrote this element at once, and this copy has edits that the other lacks; merge the two",
      );
  }
}

/** Whether a copy holds nothing but items that the winner has received too. */
function isCovered(
  ledger: Ledger,
  copy: Container | undefined,
  winner: Container | undefined,
  { replica }: Dot,
): boolean {
  const held = new Set(dotsIn(winner).map((dot) => dot && ledger.idAt(dot)));
  return dotsIn(copy).every((dot) => {
    const id = dot && ledger.idAt(dot);
    return id !== undefined && (held.has(id) || ledger.deleted.has(id) || ledger.records.get(replica)?.written.has(id));
  });
}
