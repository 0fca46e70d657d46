//! Runs the real `driftwood` command, in folders of its own, against real relays.

// The lint against `println!` protects the CLI's output. Tests may print directly.
#![allow(clippy::disallowed_macros)]

mod damage;
mod editor;
mod encodings;
mod encryption;
mod environment;
mod folders;
mod guarded;
mod history;
mod limits;
mod mirror;
mod naming;
mod notes;
mod proxy;
mod removal;
mod replay;
mod rules;
mod separation;
mod sessions;
mod support;
mod sync;
mod tombstones;
mod tui;
mod unedited;
mod versions;
mod watch;
