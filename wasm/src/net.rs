//! Transports to relays and to sibling tabs. They carry frames without reading them.

mod probe;
pub(crate) mod socket;
pub(crate) mod tabs;
