//! The path of a change: one event loop owns the protocol state, and the committer's threads own the store.
//! On a shared database, `database` takes the committer's place.

pub(crate) mod committer;
pub(crate) mod database;
pub(crate) mod event_loop;
pub(crate) mod handle;
pub(crate) mod pending;
pub(crate) mod purge_status;
pub(crate) mod rollback;
pub(crate) mod startup;
