/** A synchronous [Standard Schema](https://standardschema.dev) validator, such as one of Zod or Valibot, that accepts `S`. */
export interface Schema<S = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input: S } | undefined;
  };
}

/** The schema options of `open()` and `workspace()`. In a browser they need `import "driftwood-sync/schema"`. */
export interface SchemaOptions<S = unknown> {
  /**
   * Describes the content as `toJSON()` returns it, and gives the document its type. An invalid local write throws `INVALID_EDIT`.
   * Invalid content that arrives in another way is kept, and reported as an `error` event with `INVALID_CONTENT`.
   */
  readonly schema?: Schema<S> | Schema;
  /**
   * A non-negative integer, 0 by default. The first edit records it in the document. Clients with a lower version then emit
   * `SCHEMA_TOO_NEW` and can only read that document. Their unsent edits are still uploaded.
   */
  readonly schemaVersion?: number;
}

/** One way in which a document violates its schema. */
export interface SchemaIssue {
  /** The keys and indexes that lead to the value in `toJSON()`. */
  readonly path: readonly (string | number)[];
  /** The validator's message. */
  readonly message: string;
}

export interface SchemaStatus {
  /** Empty if the content is valid. */
  readonly issues: readonly SchemaIssue[];
  /** Whether a client with a higher `schemaVersion` has edited the document, which is therefore read-only here. */
  readonly outdated: boolean;
}
