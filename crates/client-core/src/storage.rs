//! A device's stored documents: their layout, the write queue, the outbox, the replica ID pool and all removals.
//!
//! A [`Backend`](backend::Backend) only moves bytes. This module keeps a log-structured table in its rows: each transaction appends
//! one *commit*, and a *fold* moves the commits' entries into compressed *buckets*. `docs/internals/storage.md` specifies the format.
//!
//! | Modules | Job |
//! |---|---|
//! | [`backend`], [`memory`] | The interface to IndexedDB or a storage adapter, and its reference implementation |
//! | [`record`], `block` | Checksums and compression |
//! | `log`, [`view`], `fold`, [`database`] | The table |
//! | [`layout`], [`copy`], [`changes`], [`loading`] | What is stored of a document |
//! | [`store`] | A client's write queue |
//! | The others | One operation each |

pub mod adoption;
pub mod backend;
mod block;
pub mod changes;
pub mod collection;
pub mod compaction;
pub mod comparison;
pub mod copy;
pub mod database;
pub mod destination;
pub mod downloads;
mod eviction;
mod fold;
pub mod grants;
pub mod inventory;
pub mod layout;
pub mod listing;
pub mod loading;
mod log;
pub mod memory;
mod migration;
pub mod namespace_move;
pub mod preloading;
pub mod provenance;
pub mod queries;
pub mod record;
pub mod removal;
pub mod replica_pool;
pub mod set_aside;
pub mod store;
pub mod view;
