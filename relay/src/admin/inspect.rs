//! The reports of `inspect`. They show names, sizes and versions, but never content.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context as _, Result};
use driftwood_net::clock;
use driftwood_store::{Store, Stored};
use driftwood_sync::{DocumentName, PurgeId, Time};

use crate::attachments::{block_on, AttachmentStore};
use crate::expiry::notes::Notes;
use crate::util::duration;

/// Lists all documents, or describes one. Returns `false` if one is damaged.
pub(crate) fn run(
    store: &dyn Store,
    files: &AttachmentStore,
    notes: &dyn Fn() -> Result<Notes>,
    document: Option<&str>,
    out: &mut dyn Write,
) -> Result<bool> {
    let (intact, files) = match document {
        Some(document) => (
            one(store, document, out)?,
            block_on(files.files(&DocumentName::new(document)?))?,
        ),
        None => (all(store, out)?, block_on(files.inventory())?.files),
    };
    if !files.is_empty() {
        let bytes: u64 = files.iter().map(|file| file.size).sum();
        writeln!(out, "{bytes:>12} bytes in {} attachments", files.len())?;
    }
    match notes() {
        Ok(notes) if notes.is_empty() => {}
        Ok(notes) => {
            let mut names: BTreeSet<_> = files.into_iter().map(|it| it.document).collect();
            match document {
                Some(document) => names.extend([DocumentName::new(document)?]),
                None => names.extend(store.documents()?.into_iter().map(|it| it.name)),
            }
            due(store, &notes, names, out)?;
        }
        Err(error) => writeln!(out, "cannot read what is due to expire: {error:#}")?,
    }
    Ok(intact)
}

/// Lists the documents and attachments that are waiting to expire, soonest first.
fn due(
    store: &dyn Store,
    notes: &Notes,
    names: BTreeSet<DocumentName>,
    out: &mut dyn Write,
) -> Result<()> {
    let mut lines = Vec::new();
    for name in names {
        let Some(note) = notes.get(&PurgeId::of(&name)) else {
            continue;
        };
        let shown = name.as_str().escape_debug();
        if let Some(deleted) = note.deleted {
            // A document that has changed since the note starts a new period, if it is deleted at all.
            let stored = store.document(&name)?;
            if let Some(stored) = stored.filter(|it| it.version.digest() == deleted.digest) {
                lines.push((
                    deleted.due_ms,
                    stored.bytes,
                    format!("deleted document {shown}"),
                ));
            }
        }
        for (sha256, file) in &note.unused {
            let what = format!("unused attachment {sha256} of {shown}");
            lines.push((file.due_ms, file.size, what));
        }
    }
    lines.sort();
    if !lines.is_empty() {
        writeln!(out, "{:>12} {:>12}  what", "bytes", "expires in")?;
    }
    for (due_ms, bytes, what) in lines {
        let left = duration::format(Time::from_millis(due_ms) - clock::system());
        writeln!(out, "{bytes:>12} {left:>12}  {what}")?;
    }
    Ok(())
}

fn all(store: &dyn Store, out: &mut dyn Write) -> Result<bool> {
    let documents = store.documents()?;
    writeln!(
        out,
        "{:>12} {:>12} {:>9}  document",
        "bytes", "changes", "replicas"
    )?;
    let mut bytes = 0;
    for stored in &documents {
        bytes += stored.bytes;
        writeln!(
            out,
            "{:>12} {:>12} {:>9}  {}{}",
            stored.bytes,
            changes(stored),
            stored.version.len(),
            stored.name.as_str().escape_debug(),
            state(stored),
        )?;
    }
    let marks = store.marks()?;
    let purged = marks.iter().filter(|mark| mark.is_purged()).count();
    let purged = match purged {
        0 => String::new(),
        purged => format!(", {purged} purged"),
    };
    writeln!(
        out,
        "{bytes:>12} bytes in {} documents{purged}",
        documents.len()
    )?;
    Ok(documents.iter().all(|stored| state(stored).is_empty()))
}

/// Returns the label for a document that is damaged or is being recovered from other replicas. It is empty for any
/// other document.
fn state(stored: &Stored) -> &'static str {
    match stored {
        Stored { damaged: true, .. } => "  DAMAGED",
        Stored { healing: true, .. } => "  HEALING",
        _ => "",
    }
}

fn one(store: &dyn Store, document: &str, out: &mut dyn Write) -> Result<bool> {
    let name = DocumentName::new(document)?;
    let stored = store.document(&name)?;
    let id = PurgeId::of(&name);
    let mark = store.marks()?.into_iter().find(|mark| mark.id == id);
    let was = mark.map_or("there is no", |mark| {
        if mark.is_purged() {
            "no data remains of the purged"
        } else {
            "nothing has been written since the purge was lifted from"
        }
    });
    let stored = stored.with_context(|| format!("{was} document `{document}`"))?;
    writeln!(out, "document  {}", document.escape_debug())?;
    writeln!(out, "bytes     {}", stored.bytes)?;
    writeln!(out, "changes   {}", changes(&stored))?;
    writeln!(out, "digest    {:016x}", stored.version.digest())?;
    if stored.damaged {
        writeln!(
            out,
            "DAMAGED: peer relays and clients will upload it again when they connect"
        )?;
    } else if stored.healing {
        writeln!(
            out,
            "HEALING: partly recovered from peer relays and clients"
        )?;
    }
    let owners = store.owners()?.into_iter();
    let owners = owners.filter(|owner| owner.document == name);
    let owners: BTreeMap<_, _> = owners.map(|it| (it.replica, it.principal)).collect();
    for (replica, seq) in stored.version.iter() {
        let owner = owners.get(&replica);
        let owner = owner.map(|owner| format!("  {}", owner.escape_debug()));
        let id = replica.get();
        writeln!(
            out,
            "replica   {id:016x} {seq:>10}{}",
            owner.unwrap_or_default()
        )?;
    }
    Ok(state(&stored).is_empty())
}

fn changes(stored: &Stored) -> u64 {
    stored.version.iter().map(|(_, seq)| seq).sum()
}
