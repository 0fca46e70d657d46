//! Tests the public API against real relays.

mod config_example;
mod dependencies;
mod repo;
mod support;
mod workspace;
