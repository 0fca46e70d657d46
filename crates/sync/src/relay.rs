//! The modules that only a relay uses.

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod anchors;
pub(crate) mod anti_entropy;
pub(crate) mod backlog;
pub(crate) mod change_feed;
pub(crate) mod clock;
pub(crate) mod credits;
pub(crate) mod exchanges;
pub(crate) mod idle;
pub(crate) mod index_budget;
pub(crate) mod listing_access;
mod listing_cursor;
pub(crate) mod listings;
pub(crate) mod loans;
pub(crate) mod mismatches;
pub(crate) mod notice;
pub(crate) mod ownership;
pub(crate) mod purge;
mod push_pace;
pub(crate) mod recent_deltas;
pub(crate) mod reconcile;
pub(crate) mod recovery;
pub(crate) mod revocations;
pub(crate) mod state_budget;
pub(crate) mod verdicts;
pub(crate) mod withdrawals;
