//! The Unix time, in seconds, at which the last complete backup began. All functions block.
//!
//! A data folder holds it as text, so that an operator's own backup script can write it too.

use std::io::ErrorKind;

use anyhow::{Context as _, Result};

use crate::builds::set_aside::Place;

const FILE: &str = "last-backup";

pub(crate) fn read(place: &Place) -> Result<Option<u64>> {
    let path = match place {
        Place::Memory => return Ok(None),
        Place::Folder(folder) => folder.join(FILE),
        Place::Database(store) => return Ok(store.last_backup()?),
    };
    let text = match driftwood_net::text::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("cannot read {}", path.display()))?,
    };
    // A time in milliseconds would count as a fresh backup for ever.
    let time_s = text.trim().parse().ok().filter(|&it| it < 100_000_000_000);
    time_s.map(Some).with_context(|| {
        format!(
            "{} must hold a Unix time in seconds; the next backup replaces it",
            path.display()
        )
    })
}

pub(crate) fn write(place: &Place, time_s: u64) -> Result<()> {
    match place {
        Place::Memory => Ok(()),
        Place::Folder(folder) => {
            let path = folder.join(FILE);
            driftwood_store::files::replace(&path, format!("{time_s}\n").as_bytes())
                .map(drop)
                .with_context(|| format!("cannot write {}", path.display()))
        }
        Place::Database(store) => Ok(store.set_last_backup(time_s)?),
    }
}
