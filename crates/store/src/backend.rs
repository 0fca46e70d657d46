//! The implementations of [`Store`](crate::Store).

pub(crate) mod log;
pub(crate) mod memory;
#[cfg(feature = "postgres")]
pub mod postgres;
#[cfg(feature = "redb")]
pub(crate) mod redb;
