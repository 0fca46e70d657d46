#![doc = include_str!("../README.md")]

mod backend;
mod base;
mod checkpoint;
mod open;
mod store;
#[cfg(any(test, feature = "simulation"))]
mod testing;

pub use backend::log::LogStore;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use backend::log::simulated::SimulatedDisk;
pub use backend::memory::MemoryStore;
#[cfg(feature = "postgres")]
pub use backend::postgres;
#[cfg(feature = "redb")]
pub use backend::redb::RedbStore;
pub use base::catalog;
pub use base::error::StoreError;
pub use base::files;
pub use base::files::sync_folder;
pub use base::folder::{FORMAT_FILE, Kind, copy_relay_id, make_folder, populate, relay_id};
pub use base::rollback::{detect_rollback, mark_restored};
pub use base::space::{keep_ballast, make_room_for_purge};
pub use checkpoint::{CHECKPOINT_RECORDS, TAIL_RECORDS, empty_document};
pub use open::{kind_of, open, open_to_read};
pub use store::{Owner, Store, StoreOptions, Stored};
