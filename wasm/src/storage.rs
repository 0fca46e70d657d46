//! The backends of [`driftwood_client_core::storage`], and the data that a page keeps in `localStorage`.

pub(crate) mod adapter;
pub(crate) mod fence;
pub(crate) mod indexeddb;
pub(crate) mod opening;
pub(crate) mod retired_ids;
pub(crate) mod rows;
pub(crate) mod stash;
