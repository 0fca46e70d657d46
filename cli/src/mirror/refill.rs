//! Offers the mirrored attachments to a relay that may have lost data.
//!
//! The repo does that for the files in the data folder, but a downloaded attachment exists only in the mirrored folder.

use anyhow::Result;
use driftwood_client::{AttachmentRef, DocumentName};

use super::log::Log;
use super::scanner::Scanner;
use super::state::{Entry, State};
use super::{Pass, Relay, Transfer, TransferKind};
use crate::batch::Batch;
use crate::folder::paths::is_markdown;
use crate::note;

/// Returns `false` while attachments remain to be checked.
pub(super) fn run(
    pass: &mut Pass<'_>,
    batch: &Batch,
    state: &mut State,
    scanner: &Scanner,
    log: &mut Log,
) -> bool {
    let id = batch.refill_id();
    if state.refill_id() == Some(id) || matches!(pass.relay, Relay::None) {
        return true;
    }
    let mut is_done = pass.relay.is_current(&note::notebook());
    for (document, entry) in state.entries() {
        let is_needed = !is_markdown(&entry.path)
            && batch.names.contains(document)
            && !pass.purged.contains(document)
            && !scanner.listing.hides(&entry.path);
        if is_needed {
            is_done &= scanner.is_clean(entry)
                && pass.relay.is_current(document)
                && log.check(&entry.path, offer(pass, document, entry, id)) == Some(true);
        }
    }
    if is_done {
        state.set_refill_id(id);
    }
    is_done
}

fn offer(pass: &mut Pass<'_>, document: &DocumentName, entry: &Entry, id: u64) -> Result<bool> {
    let size = entry.metadata.map_or(0, |it| it.length);
    pass.request(Transfer {
        document: document.clone(),
        path: entry.path.clone(),
        reference: AttachmentRef::new(entry.base.clone(), size)?,
        kind: TransferKind::Refill(id),
    })
}
