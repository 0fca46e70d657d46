//! Open documents, and the client that connects them to storage and the network.

pub(crate) mod client;
pub(crate) mod document;
pub(crate) mod identity;
pub(crate) mod retained;
pub(crate) mod status;
pub(crate) mod workspace;
