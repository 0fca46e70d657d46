//! Identifiers, time, settings, rights and errors.

pub(crate) mod backoff;
pub(crate) mod capacity;
pub(crate) mod config;
pub(crate) mod credit;
pub mod deletion;
pub mod encryption;
pub(crate) mod error;
pub mod expiry;
pub mod family;
pub(crate) mod hash;
pub(crate) mod ids;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod protocol_version;
pub(crate) mod purge_record;
pub mod restore;
pub(crate) mod revocation;
pub(crate) mod rights;
pub mod serial;
pub(crate) mod shares;
pub(crate) mod time;
