//! Tests the public API against real relays.

mod addresses;
mod attachment_faults;
mod attachment_references;
mod attachments;
mod config_example;
mod dependencies;
mod discarded;
mod encryption;
mod expiry;
mod hidden_edits;
mod history;
mod interruptions;
mod journal;
mod open_log;
mod reconnects;
mod refill;
mod refusals;
mod repo;
mod rules;
mod shares;
mod support;
mod undo;
mod update;
mod uploads;
mod versions;
mod workspace;
