/**
 * The nodes of a document by their handles.
 *
 * The node of a deleted container is unlinked from its parent and held weakly. The app may still have it, and the content may return,
 * so any use links it again. Otherwise it is collected, and the module reuses its handle.
 */
import type { Handle, RawDocument } from "./core.js";
import { finalizers } from "./finalizers.js";
import { microtask } from "./microtask.js";
import type { AnyNode } from "./node.js";
import type { Session } from "./session.js";
import { callBack } from "./trap.js";

/** The table looks for deleted containers when it has this many nodes, and then whenever their number has doubled. */
const FIRST_LIMIT = 1_024;

type Unlinked = Map<Handle, WeakRef<AnyNode>>;

/** It must not lead to the session, which would then never be collected. */
type Held = [raw: RawDocument, unlinked: Unlinked, handle: Handle, node: WeakRef<AnyNode>];

let registry: ReturnType<typeof finalizers<Held>> | undefined;

function onCollected([raw, unlinked, handle, node]: Held): void {
  if (unlinked.get(handle) !== node) return;
  unlinked.delete(handle);
  callBack(() => raw.releaseHandle(handle));
}

export class NodeTable {
  readonly #linked = new Map<Handle, AnyNode>();
  #unlinked: Unlinked | undefined;
  #limit = FIRST_LIMIT;

  constructor(private readonly session: Session) {}

  get(handle: Handle): AnyNode | undefined {
    return this.#linked.get(handle) ?? this.#link(handle);
  }

  /** Returns the linked nodes, with parents before their children. A node that is not linked has no content. */
  all(): AnyNode[] {
    return [...this.#linked.values()];
  }

  add(node: AnyNode): void {
    this.#unlinked?.delete(node.handle);
    this.#linked.set(node.handle, node);
    if (this.#linked.size < this.#limit || typeof FinalizationRegistry === "undefined") return;
    this.#limit = Infinity;
    // No transaction is open then, whose rollback could bring a container back.
    microtask(() => callBack(() => this.#prune()));
  }

  /** Call it before a node changes or gets a listener. */
  keep(node: AnyNode): void {
    if (this.#unlinked?.has(node.handle)) this.#link(node.handle);
  }

  #link(handle: Handle): AnyNode | undefined {
    const weak = this.#unlinked?.get(handle);
    const node = weak?.deref();
    if (node === undefined) return undefined;
    registry?.unregister(weak!);
    this.keep(node.outer!);
    this.add(node);
    node.link();
    return node;
  }

  #prune(): void {
    const { raw, closed, observers } = this.session;
    if (closed) return;
    const unlink = (node: AnyNode): boolean => {
      const { handle } = node;
      if (node.isWatched || observers.has(handle) || raw.isInParent(handle)) return false;
      const [unlinked, weak] = [(this.#unlinked ??= new Map()), new WeakRef(node)];
      this.#linked.delete(handle);
      unlinked.set(handle, weak);
      (registry ??= finalizers(onCollected)).register(node, [raw, unlinked, handle, weak], weak);
      return true;
    };
    for (const root of this.all().filter((node) => node.outer === undefined)) root.prune(unlink);
    this.#limit = Math.max(FIRST_LIMIT, 2 * this.#linked.size);
  }
}
