import type { SchemaOptions } from "../schema-types.js";
import type { Doc, DocSnapshot, OpenOptions } from "../types.js";
import type { Workspace, WorkspaceOptions } from "../workspace/types.js";

/** The options of `testRelay`. */
export interface TestRelayOptions {
  /** The path or file URL of a rules file. */
  readonly rules?: string | URL;
  /** Further flags of the relay, such as `["--history", "notes/"]`. The relay ignores this process's `DRIFTWOOD_*` variables. */
  readonly args?: readonly string[];
}

/** A right to one document, or to all documents under a prefix. */
export type Grant = ({ readonly name: string } | { readonly prefix: string }) & {
  readonly right: "read" | "write" | "admin";
  readonly [flag: string]: unknown;
};

/** The claims of a token. It is valid for a day, unless they have `exp`. */
export interface Claims {
  /** The user. */
  readonly sub: string;
  /** The default is `write` on every document, or no grant if `args` has `--auth-rule`, `--authorize-url` or `--config`. */
  readonly docs?: readonly Grant[];
  readonly [claim: string]: unknown;
}

/** A running relay and its devices. */
export interface TestRelay extends AsyncDisposable {
  /** The address for the option `relay`, such as `http://127.0.0.1:40123`. The HTTP API is below it. It survives a restart. */
  readonly url: string;
  /** All that the relay has logged. */
  readonly log: string;
  /** Signs a token, for a browser, another process or the HTTP API. */
  token(claims: Claims): string;
  /** Adds a device with empty storage. A user can have several. */
  device(claims: Claims): TestDevice;
  /**
   * Waits until the online devices have uploaded their changes, and their open documents and workspaces have all that the relay has.
   * A change that breaks a rule leaves its document, so the devices agree without it, and `refused()` lists it.
   *
   * Rejects with the code of a refusal that keeps a device from syncing, such as `FORBIDDEN`, with `OFFLINE` if the relay is not running,
   * or with `NOT_SETTLED` after `timeoutMs`, which is 30,000 by default.
   */
  settled(options?: { readonly timeoutMs?: number }): Promise<void>;
  /** Kills the relay, as a crash would. Its data stays. */
  stop(): Promise<void>;
  /** Kills the relay if it is running, and starts it with the same address and data. The online devices reconnect at once. */
  restart(): Promise<void>;
  /** Closes the devices, ends the relay and deletes all data, including unsent changes. `await using` calls it. */
  close(): Promise<void>;
}

type OwnOption = "relay" | "token" | "namespace" | "storage";

/** One user's device, with its own storage and connection. */
export interface TestDevice {
  /** As the package's `open`. The device provides `relay`, `token`, `namespace` and `storage`, in place of any that are passed. */
  open<S = DocSnapshot, P = unknown>(
    name: string,
    options?: OpenOptions<NoInfer<P>> & SchemaOptions<S>,
  ): Promise<Doc<S, P>>;
  /** As the package's `workspace`, with the same four options. */
  workspace<S = DocSnapshot, T = never>(
    prefix: string,
    options?: WorkspaceOptions<S, T> & SchemaOptions<S>,
  ): Promise<Workspace<S, T>>;
  /** Those four options, for calls such as `unsent` and `wipe`. */
  readonly options: Required<Pick<OpenOptions, OwnOption>>;
  /** Disconnects the device, or connects it again. That holds for the documents that it opens later, and across a restart. */
  offline(off: boolean): void;
  /** Gives the device a token with these claims in place of the earlier ones. The user stays. */
  setClaims(claims: Partial<Claims>): void;
  /** Closes all documents and workspaces without waiting for uploads, as quitting the app would. Only the storage remains, so open them again. */
  restart(): Promise<void>;
}
