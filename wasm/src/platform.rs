//! The JavaScript host: errors, timers, locks, memory and value conversion.

pub(crate) mod cipher;
pub(crate) mod convert;
pub(crate) mod error;
pub(crate) mod fields;
pub(crate) mod host;
pub(crate) mod local_storage;
pub(crate) mod locks;
pub(crate) mod memory;
pub(crate) mod shared_buffer;
