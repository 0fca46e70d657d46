/** What every entry of the package exports beside the functions that need to know their host. */
export type { AttachmentOptions, AttachmentRef } from "./attachment-types.js";
export { onSaving, type SavingState } from "./badge.js";
export { DriftwoodError, UnsentError } from "./error.js";
export type { ErrorCode } from "./error-code.js";
export type { AssignOptions, ChangePath, InsertMapsOptions, ObservedChange, Observer, ObserverEvent, TransactOptions } from "./observe-types.js";
export { persist } from "./persistence.js";
export { randomId } from "./random-id.js";
export { onRefused, type Refused, type RefusedChange, type RefusedSource } from "./refused.js";
export type { Schema, SchemaIssue, SchemaOptions, SchemaStatus } from "./schema-types.js";
export type { StorageAdapter, StorageChanges, StorageConnection, StorageReader } from "./storage/types.js";
export type {
  Attributes, Blame, Change, Conflict, Container, DeltaInsert, DeltaOp, Difference, Differences, Doc, DocChange,
  DocCounter, DocEvents, DocList, DocMap, DocSet, DocSnapshot, DocStats, DocText, DocTree, DriftwoodErrorShape, Expand,
  ExportOptions, HiddenEdit, Item, Journal, Kind, Level, ListChange, ListPatch, ListSnapshot, MapChange, MapSnapshot, OfflineOptions,
  NamedVersion, OpenOptions, Origin, Presence, Range, RemovalOptions, SavedOptions, Seed, Side, Status, StorageOptions, StorageReport, TextChange, TextPatch, TokenProvider,
  TreeChange, TreeNode, TreeSnapshot, UndoManager, UndoOptions, UndoState, Unsubscribe, Value, Warning, Write,
} from "./types.js";
export { UpdateError } from "./workspace/update-error.js";
export type { UpdateOptions, UpdateResult, Workspace, WorkspaceChange, WorkspaceEvents, WorkspaceOptions, WorkspaceStatus } from "./workspace/types.js";
