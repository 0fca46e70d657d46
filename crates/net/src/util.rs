//! Access to the host system: the clock, randomness and text files.

pub mod clock;
pub mod json;
pub mod secret;
pub mod text;

use std::net::IpAddr;

/// A random number for a node ID or a seed.
pub fn random() -> u64 {
    getrandom::u64().expect("the operating system has randomness")
}

/// Whether a host name or IP address refers to this machine.
pub fn is_loopback(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    host == "localhost"
        || host.ends_with(".localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}
