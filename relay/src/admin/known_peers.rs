//! The relays that a data folder has been linked to. A purge waits for them after a restart too. Every function here blocks.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result};
use driftwood_sync::RelayId;

use crate::builds::set_aside::Place;
use crate::expiry::controls::Controls;

/// The `--peer` addresses of the last start, one on each line.
const ADDRESSES: &str = "peers";

/// Returns the relays that have connected to this one, unless the operator has asked to forget them.
pub(crate) fn callers(data: &Path) -> Result<Vec<RelayId>> {
    let controls = Controls::new(Place::Folder(data.to_owned()));
    let callers = controls.clock()?.into_iter().flat_map(|it| it.callers);
    let callers = callers.filter(|it| !controls.is_forgotten(it));
    callers
        .map(|it| Ok(RelayId(u64::from_str_radix(&it, 16)?)))
        .collect()
}

/// Returns the addresses that the relay dialled when it last ran.
pub(crate) fn addresses(data: &Path) -> Result<Vec<String>> {
    let path = data.join(ADDRESSES);
    let text = match driftwood_net::text::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("cannot read {}", path.display()))?,
    };
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

pub(crate) fn set_addresses(data: &Path, peers: &[String]) -> Result<()> {
    if addresses(data).is_ok_and(|it| it == peers) {
        return Ok(());
    }
    let path = data.join(ADDRESSES);
    driftwood_store::files::replace(&path, format!("{}\n", peers.join("\n")).as_bytes())
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(())
}
