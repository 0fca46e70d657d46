//! The primitive CRDTs: register, map, set, counter, list and text.

mod counter;
mod map;
mod register;
mod sequences;
mod set;

pub(crate) use counter::tally_start;
pub use counter::{PnCounter, Tally};
pub(crate) use map::EntryRef;
pub(crate) use map::record::{Layout, RECORD_KEYS_MAX, Record, Unpacked};
pub use map::{LwwMap, MapItem};
pub use register::MvRegister;
pub use sequences::{List, Text};
pub use set::OrSet;
