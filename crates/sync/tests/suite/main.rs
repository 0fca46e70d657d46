//! Tests of the sync protocol: the wire format, individual flows, and seeded simulations with
//! injected faults.

mod access;
mod compression;
mod convergence;
mod deletions;
mod delivery;
mod devices;
mod encryption;
mod flows;
mod greed;
mod host;
mod login;
mod lone;
mod memory;
mod mesh;
mod parts;
mod presence;
mod purge;
mod random;
mod recoveries;
mod refusals;
mod revocations;
mod rollback;
mod saving;
mod scale;
mod shared;
mod shared_storage;
mod sleep;
mod slow;
mod survey;
mod uploads;
mod wire;
mod workspace;
mod world;
mod writers;
