#![doc = include_str!("../README.md")]

mod backend;
mod base;
mod checkpoint;
mod open;
mod store;
#[cfg(test)]
mod testing;

pub use backend::log::LogStore;
pub use backend::memory::MemoryStore;
#[cfg(feature = "redb")]
pub use backend::redb::RedbStore;
#[cfg(feature = "legacy-sled")]
pub use backend::sled::SledStore;
pub use base::error::StoreError;
pub use base::files;
pub use base::folder::{fill, make_folder, pass_relay_id, relay_id, sync_folder, Kind, MARK};
pub use checkpoint::{blank, CHECKPOINT_RECORDS, TAIL_RECORDS};
pub use open::{kind_of, open, open_there};
pub use store::{Owner, Store, StoreOptions, Stored};
