//! The path of a change: one event loop owns the protocol state, and the committer's threads own the store.

pub(crate) mod committer;
pub(crate) mod event_loop;
pub(crate) mod handle;
pub(crate) mod pending;
pub(crate) mod purge_status;
pub(crate) mod startup;
