//! A native client for Driftwood relays.

pub mod driver;

pub use driftwood_net::clock::now;
pub use driftwood_net::tls::{TlsError, Trust};
