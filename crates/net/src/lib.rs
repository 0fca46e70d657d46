#![doc = include_str!("../README.md")]

pub mod connection;
pub mod dialer;
pub mod http;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(not(feature = "quic"))]
#[path = "quic/disabled.rs"]
mod quic;
pub mod tls;
mod util;
pub mod websocket;

pub use util::{clock, is_loopback, json, random, secret, text};
