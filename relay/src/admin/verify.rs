//! Checks everything in a store.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use driftwood_crdt::VersionVector;
use driftwood_store::{Store, StoreError, Stored, empty_document};

use super::{attachments, histories};
use crate::attachments::AttachmentStore;
use crate::builds::{BuildError, Builds, Needs, sealed_log};
use crate::history::shelf::Shelf;
use crate::util::merge;

/// Merges every document and hashes every attachment. Returns `false` if any is damaged. Of an encrypted document, it checks
/// the checksums and the headers.
pub(crate) fn run(
    store: &dyn Store,
    (files, shelf): (&AttachmentStore, &Shelf),
    builds: &Builds,
    out: &mut dyn Write,
    stop: &AtomicBool,
) -> Result<bool> {
    let documents = store.documents()?;
    let (mut deltas, mut damaged_documents) = (0, 0);
    for stored in &documents {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        let name = stored.name.as_str().escape_debug();
        let records = match builds.load(store, &stored.name, Needs::default()) {
            Ok(build) => Ok((build.log.len(), merge_all(stored, &build.log))),
            Err(BuildError::Store(error)) => Err(error),
            Err(BuildError::TooLarge(_) | BuildError::SetAside) => {
                writeln!(
                    out,
                    "`{name}`: too large to merge within --memory; only its checksums are checked"
                )?;
                store.load(&stored.name).map(|log| (log.len(), Ok(())))
            }
        };
        let (count, merged) = match records {
            Ok(records) => records,
            Err(error @ StoreError::Corrupt { .. }) => (0, Err(error.into())),
            Err(error) => return Err(error.into()),
        };
        deltas += count;
        if let Err(error) = merged {
            damaged_documents += 1;
            writeln!(out, "`{name}`: {error:#}")?;
        }
    }
    writeln!(
        out,
        "{} documents in {deltas} deltas, {damaged_documents} damaged",
        documents.len()
    )?;
    let attachments::Verified { intact, damaged } = attachments::verify(store, files, stop)?;
    for message in &damaged {
        writeln!(out, "{message}")?;
    }
    let total = intact.len() + damaged.len();
    if total > 0 {
        writeln!(out, "{total} attachments, {} damaged", damaged.len())?;
    }
    let mut total = 0;
    let damaged_histories = histories::for_each(store, shelf, |_| {
        total += 1;
        Ok(())
    })?;
    for message in &damaged_histories {
        total += 1;
        writeln!(out, "{message}")?;
    }
    if total > 0 {
        writeln!(
            out,
            "{total} histories, {} damaged",
            damaged_histories.len()
        )?;
    }
    Ok(damaged_documents == 0 && damaged.is_empty() && damaged_histories.is_empty())
}

fn merge_all(stored: &Stored, log: &[Arc<[u8]>]) -> Result<()> {
    let mut version = VersionVector::new();
    if sealed_log::is_sealed(log) {
        log.iter()
            .try_for_each(|it| sealed_log::follow(&mut version, it))?;
    } else {
        let mut doc = empty_document();
        log.iter().try_for_each(|delta| merge(&mut doc, delta))?;
        version.merge(doc.version());
    }
    ensure!(
        version.includes(&stored.version),
        "the log ends before the version recorded in the index"
    );
    Ok(())
}
