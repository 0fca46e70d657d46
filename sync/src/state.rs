//! The state that all parts of a node share: its links, its documents and their peers.

pub(crate) mod document;
pub(crate) mod frame_cache;
pub(crate) mod header_compression;
pub(crate) mod link;
pub(crate) mod outbox;
