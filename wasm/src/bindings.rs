//! The functions and classes exported to JavaScript. `ts/core.d.ts` declares their types.

pub(crate) mod attachments;
pub(crate) mod client;
pub(crate) mod counter;
pub(crate) mod cursor;
pub(crate) mod device;
pub(crate) mod differences;
pub(crate) mod document;
pub(crate) mod draft;
pub(crate) mod encryption;
pub(crate) mod erase;
pub(crate) mod history;
pub(crate) mod journal;
pub(crate) mod list;
pub(crate) mod map;
pub(crate) mod moves;
pub(crate) mod observe;
pub(crate) mod refused;
pub(crate) mod set;
pub(crate) mod snapshot;
pub(crate) mod text;
pub(crate) mod transfers;
pub(crate) mod tree;
pub(crate) mod undo;
pub(crate) mod verification;
pub(crate) mod workspace;
