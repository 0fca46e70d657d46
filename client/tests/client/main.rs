//! Tests the public API against real relays.

mod attachments;
mod config_example;
mod dependencies;
mod journal;
mod open_log;
mod repo;
mod support;
mod undo;
mod workspace;
