import { ContainerNode, type Detail } from "./node.js";
import type { Change, DocSet, Origin, Value, Write } from "./types.js";

/** A set of values; its snapshot is an array. */
export class SetNode extends ContainerNode<readonly Value[], Change> implements DocSet {
  readonly kind = "set";

  get size(): number {
    return this.ask((raw) => raw.setSize(this.handle));
  }

  add(value: Value): Write {
    this.session.guard?.checkMembership(this, value, true);
    return this.session.write(this, (raw) => raw.setAdd(this.handle, value), {});
  }

  delete(value: Value): Write {
    this.session.guard?.checkMembership(this, value, false);
    return this.session.write(this, (raw) => raw.setDelete(this.handle, value), {}, []);
  }

  erase(value: Value): Write {
    this.session.guard?.checkMembership(this, value, false);
    return this.session.erase(() => this.session.write(this, (raw) => raw.setErase(this.handle, value), {}, []));
  }

  has(value: Value): boolean {
    return this.ask((raw) => raw.setHas(this.handle, value));
  }

  values(): readonly Value[] {
    return this.toJSON();
  }

  protected read(previous: readonly Value[] | undefined): readonly Value[] {
    const values = this.handedOut((raw) => raw.snapshot(this.handle)) as readonly Value[];
    // What was added again was there.
    const isSame = previous?.length === values.length && previous.every((value, i) => Object.is(value, values[i]));
    return isSame ? previous : values;
  }

  protected note(): void {}
  protected noteChild(): void {}
  protected forget(): void {}
  protected part(): undefined {}
  detail(): Detail { return {}; }
  struck(): Detail { return {}; }
  protected emptied(): Detail { return {}; }

  protected change(origin: Origin): Change {
    return { origin };
  }
}
