//! The revocation side of `backup`, `restore` and `migrate`. All functions block.

use std::path::Path;

use anyhow::{Context as _, Result};
use driftwood_net::clock;
use driftwood_store::postgres::Database;
use driftwood_sync::RevocationEntry;
use tokio::runtime::Runtime;

use crate::access::Denylist;

/// Where a relay keeps its revocations. A relay saves each revocation before confirming it, so the stored list is
/// current even while the relay runs.
#[derive(Clone, Copy)]
pub(crate) enum RevocationStore<'a> {
    Folder(&'a Path),
    Database(&'a Database, &'a Runtime),
    /// A simulated relay revokes nothing.
    #[cfg(feature = "simulation")]
    None,
}

impl RevocationStore<'_> {
    pub(crate) fn load(self) -> Result<Vec<RevocationEntry>> {
        match self {
            Self::Folder(data) => Ok(load_file(data)?.entries()),
            Self::Database(database, runtime) => Ok(runtime.block_on(database.revocations(None))?),
            #[cfg(feature = "simulation")]
            Self::None => Ok(Vec::new()),
        }
    }

    /// Durably adds entries to those that are stored.
    pub(crate) fn add(self, entries: &[RevocationEntry]) -> Result<()> {
        match self {
            _ if entries.is_empty() => Ok(()),
            #[cfg(feature = "simulation")]
            Self::None => anyhow::bail!("a simulated relay cannot store revocations"),
            Self::Folder(data) => {
                let mut denylist = load_file(data)?;
                denylist.merge(entries);
                denylist
                    .save()
                    .with_context(|| format!("cannot write revocations.json in {}", data.display()))
            }
            Self::Database(database, runtime) => {
                Ok(runtime.block_on(database.save_revocations(entries, clock::system()))?)
            }
        }
    }
}

fn load_file(data: &Path) -> Result<Denylist> {
    Denylist::load(Some(data))
        .with_context(|| format!("cannot read revocations.json in {}", data.display()))
}
