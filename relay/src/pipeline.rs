//! The write path. One event loop owns the protocol state, and the threads in `committer` own the store. With a shared
//! PostgreSQL database, the `database` module replaces `committer`.

pub(crate) mod catalog_queue;
pub(crate) mod committer;
pub(crate) mod database;
pub(crate) mod due;
pub(crate) mod edits;
pub(crate) mod event_loop;
pub(crate) mod handle;
pub(crate) mod judging;
pub(crate) mod pending;
pub(crate) mod purge_status;
pub(crate) mod rollback;
pub(crate) mod runs;
pub(crate) mod siblings;
pub(crate) mod startup;
