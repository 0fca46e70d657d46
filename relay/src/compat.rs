//! Re-exports that keep the import paths of version 0.1 working for items that are defined in other crates.

pub use driftwood_client::driver;
pub use driftwood_net::clock::now;
pub use driftwood_net::text;

/// Re-exports of [`driftwood_store`].
pub mod store {
    pub use driftwood_store::{
        kind_of, make_folder, open, Kind, LogStore, MemoryStore, Owner, RedbStore, SledStore,
        Store, StoreError, StoreOptions, Stored, CHECKPOINT_RECORDS, TAIL_RECORDS,
    };
}

/// Re-exports of [`driftwood_net::tls`].
pub mod tls {
    pub use driftwood_net::tls::{TlsError, Trust};
}
