//! A seeded simulation of the whole system: devices, relays, their disks and the network between them.
//!
//! A seed generates a [`Story`] of user actions and faults, and [`run`] plays it on one thread. The devices run the real
//! client driver, and the relays run the real event loop, committer and log. Every run checks the [`Promise`]s.

mod checks;
mod content;
mod device;
mod dialler;
pub mod direct;
mod ledger;
mod light;
mod network;
mod rng;
mod search;
mod secrets;
mod server;
mod story;
mod vault;
mod violation;
mod visitor;
mod world;

pub use search::{Run, Tally, run, shrink, shrink_while};
pub use story::Story;
pub use violation::{Promise, Violation};
