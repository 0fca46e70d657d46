//! Durable storage: the record format, the key layout, group commit and the replica ID pool.

pub(crate) mod adapter;
pub(crate) mod comparison;
pub(crate) mod copy_reads;
pub(crate) mod database;
pub(crate) mod fence;
pub(crate) mod first_release;
pub(crate) mod grants;
pub(crate) mod indexeddb;
pub(crate) mod layout;
pub(crate) mod listing;
pub(crate) mod loading;
pub(crate) mod namespace_move;
pub(crate) mod outbox_entry;
pub(crate) mod provenance;
pub(crate) mod record;
pub(crate) mod removal;
pub(crate) mod replica_pool;
pub(crate) mod stash;
pub(crate) mod store;
