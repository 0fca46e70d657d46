/** The relay's choice of the roots that make up each document's fields. */

export class Selection {
  readonly #tables: (readonly [names: RegExp, roots: readonly string[]])[];

  /** `text` is the JSON that the relay has sent. */
  constructor(readonly text: string) {
    this.#tables = (JSON.parse(text) as [string, string[]][]).map(([names, roots]) => [new RegExp(names, "s"), roots]);
  }

  /** Whether the relay has no fields for any document of the workspace. */
  get isEmpty(): boolean {
    return this.#tables.length === 0;
  }

  /** Cuts a local copy down to the fields that the relay lists. `undefined` if it lists none for this name. */
  fieldsOf(content: object, name: string): object | undefined {
    const roots = this.#tables.flatMap(([names, roots]) => (names.test(name) ? roots : []));
    if (roots.length === 0) return undefined;
    return Object.freeze(Object.fromEntries(Object.entries(content).filter(([root]) => roots.includes(root))));
  }
}
