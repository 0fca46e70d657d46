//! The reports of `inspect`. They show names, sizes and versions, but never content.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_store::{Store, Stored};
use driftwood_sync::{DocumentName, PurgeId};

use crate::attachments::{AttachmentStore, block_on};
use crate::builds::sealed_log;
use crate::builds::set_aside::Place;
use crate::expiry::clock::Clock;
use crate::expiry::controls::Controls;
use crate::expiry::evidence::describe_hold;
use crate::expiry::notes::{self, Notes};
use crate::util::duration;

/// Lists all documents, or describes one. Returns `false` if one is damaged.
pub(crate) fn run(
    store: &dyn Store,
    files: &AttachmentStore,
    place: &Place,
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
    match Outlook::read(place) {
        Ok(outlook) if outlook.notes.is_empty() => outlook.print_hold(out)?,
        Ok(outlook) => {
            let mut names: BTreeSet<_> = files.into_iter().map(|it| it.document).collect();
            match document {
                Some(document) => names.extend([DocumentName::new(document)?]),
                None => names.extend(store.documents()?.into_iter().map(|it| it.name)),
            }
            due(store, &outlook, names, out)?;
            outlook.print_hold(out)?;
        }
        Err(error) => writeln!(out, "cannot read what is due to expire: {error:#}")?,
    }
    Ok(intact)
}

/// The stored state of expiry.
struct Outlook {
    notes: Notes,
    now_ms: u64,
    hold: Option<String>,
}

impl Outlook {
    fn read(place: &Place) -> Result<Self> {
        let controls = Controls::new(place.clone());
        let clock = controls.clock()?;
        // No note has the ID `u64::MAX` of a missing clock.
        let (id, now_ms) = clock.as_ref().map_or((u64::MAX, 0), Clock::time);
        let notes = match place {
            Place::Memory => Notes::new(),
            Place::Folder(folder) => notes::read_folder(folder)?,
            Place::Database(store) => notes::read_database(store, None)?,
        };
        // The relay keeps the list of peers current only while a period is running.
        let unheard = clock.filter(|_| !notes.is_empty()).map(|it| it.unheard);
        let notes = notes.into_iter();
        Ok(Self {
            notes: notes
                .map(|(it, note)| (it, note.on_clock(id, now_ms)))
                .collect(),
            now_ms,
            hold: describe_hold(controls.is_paused()?, &unheard.unwrap_or_default()),
        })
    }

    /// The time that is left of a period. One that has just begun starts slightly in the future.
    fn left_ms(&self, since_ms: u64, due_ms: u64) -> u64 {
        due_ms.saturating_sub(since_ms.max(self.now_ms))
    }

    fn print_hold(&self, out: &mut dyn Write) -> std::io::Result<()> {
        self.hold.iter().try_for_each(|it| writeln!(out, "{it}"))
    }
}

/// Lists the documents and attachments that are waiting to expire, soonest first.
fn due(
    store: &dyn Store,
    outlook: &Outlook,
    names: BTreeSet<DocumentName>,
    out: &mut dyn Write,
) -> Result<()> {
    let mut lines = Vec::new();
    for name in names {
        let Some(note) = outlook.notes.get(&PurgeId::of(&name)) else {
            continue;
        };
        let shown = name.as_str().escape_debug();
        if let Some(deleted) = note.deleted {
            // A document that has changed since the note starts a new period, if it is deleted at all.
            let stored = store.document(&name)?;
            if let Some(stored) = stored.filter(|it| it.version.digest() == deleted.digest) {
                lines.push((
                    outlook.left_ms(deleted.since_ms, deleted.due_ms),
                    stored.bytes,
                    format!("deleted document {shown}"),
                ));
            }
        }
        for (sha256, file) in note.unused.iter().filter(|(_, it)| !it.is_borrowed) {
            let what = format!("unused attachment {sha256} of {shown}");
            lines.push((outlook.left_ms(file.since_ms, file.due_ms), file.size, what));
        }
    }
    lines.sort();
    if !lines.is_empty() {
        writeln!(out, "{:>12} {:>12}  what", "bytes", "expires in")?;
    }
    for (left_ms, bytes, what) in &lines {
        let left = match *left_ms {
            0 => "next run".to_owned(),
            left_ms => duration::format(Duration::from_millis(left_ms)),
        };
        writeln!(out, "{bytes:>12} {left:>12}  {what}")?;
    }
    lines.retain(|it| it.0 == 0);
    if !lines.is_empty() {
        let bytes = lines.iter().fold(0u64, |sum, it| sum.saturating_add(it.1));
        writeln!(out, "{bytes:>12} bytes would be freed by the next run")?;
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
    if sealed_log::is_stored(store, &name)? {
        writeln!(out, "content   encrypted")?;
    }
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
