//! The browser's shell around the [driver](driftwood_client_core::driver): open documents, sockets, sibling tabs and the page's
//! lifecycle.

pub(crate) mod client;
pub(crate) mod document;
pub(crate) mod refused;
pub(crate) mod shell;
pub(crate) mod status;
pub(crate) mod workspace;
