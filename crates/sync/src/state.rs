//! The state that all parts of a node share: its links, its documents and their peers.

pub(crate) mod catalog;
pub(crate) mod context;
pub(crate) mod document;
pub(crate) mod download_budget;
pub(crate) mod fingerprints;
pub(crate) mod frame_cache;
pub(crate) mod header_compression;
pub(crate) mod key_history;
pub(crate) mod keyring;
pub(crate) mod link;
pub(crate) mod link_access;
pub(crate) mod liveness;
pub(crate) mod locks;
pub(crate) mod mesh_link;
pub(crate) mod outgoing;
pub(crate) mod outputs;
pub(crate) mod peer;
pub(crate) mod presence_table;
pub(crate) mod recovery;
pub(crate) mod sealed_log;
pub(crate) mod shared;
