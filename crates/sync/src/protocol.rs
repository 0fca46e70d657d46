//! The wire messages, and the inputs, outputs and events that a node exchanges with its I/O layer.

pub(crate) mod compression;
pub(crate) mod control;
pub(crate) mod event;
pub(crate) mod input;
pub(crate) mod message;
pub(crate) mod output;
pub(crate) mod packed;
pub mod shared;
pub(crate) mod wire;
pub(crate) mod workspace;
