//! Transports to relays and to sibling tabs. They carry frames without reading them.

pub(crate) mod socket;
pub(crate) mod tabs;
