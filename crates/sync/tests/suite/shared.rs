//! Several relays on one shared store.

mod cluster;
mod races;
mod recovery;
mod rollback;
mod service;
mod simulation;
mod store;
