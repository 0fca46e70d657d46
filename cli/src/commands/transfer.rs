//! `driftwood import` and `driftwood export`: one-way copies between a folder and the notes.
//!
//! Neither deletes anything, and neither replaces different content without `--overwrite`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use driftwood_client::DocumentName;
use driftwood_client::storage::Storage;
use driftwood_crdt::Doc;
use serde_json::{Value, json};

use super::{Outcome, count};
use crate::batch::{BATCH_NOTES, Batch};
use crate::folder::ignore::IGNORE_FILE;
use crate::folder::paths::{Layout, to_name};
use crate::folder::{Folder, Scope};
use crate::markdown::{Markdown, has_same_text};
use crate::names::Names;
use crate::note;
use crate::output::{complain, confirm, progress_bar, tell};

const NOT_DOWNLOADED: &str = "the note is not on this device yet; run `driftwood sync` first";

enum Copied {
    Created,
    Updated,
    Unchanged,
}

#[derive(Default)]
struct Totals {
    created: u64,
    updated: u64,
    unchanged: u64,
    /// The number of files or notes that are not Markdown.
    ignored: u64,
    skipped: Vec<Value>,
}

impl Totals {
    fn add(&mut self, path: &str, result: Result<Copied>) {
        match result {
            Ok(Copied::Created) => self.created += 1,
            Ok(Copied::Updated) => self.updated += 1,
            Ok(Copied::Unchanged) => self.unchanged += 1,
            Err(error) => {
                complain(format_args!("{path}: skipped: {error:#}"));
                self.skipped
                    .push(json!({ "path": path, "reason": format!("{error:#}") }));
            }
        }
    }

    fn report(self, noun: &str, as_json: bool) -> Outcome {
        let Self {
            created,
            updated,
            unchanged,
            ignored,
            skipped,
        } = self;
        let others = [
            (updated, "updated"),
            (unchanged, "unchanged"),
            (skipped.len() as u64, "skipped"),
            (ignored, "ignored (not Markdown)"),
        ];
        let mut parts = vec![format!("{} created", count(created, noun))];
        parts.extend(
            others
                .iter()
                .filter(|(number, _)| *number > 0)
                .map(|(number, label)| format!("{number} {label}")),
        );
        let facts = json!({ "created": created, "updated": updated, "unchanged": unchanged, "ignored": ignored, "skipped": skipped });
        confirm(as_json, &parts.join(", "), &facts);
        if skipped.is_empty() {
            Outcome::Done
        } else {
            Outcome::Failed
        }
    }
}

/// Names the paths that were left out as hidden, temporary or ignored.
pub(super) fn report_excluded(paths: &[String]) {
    const SHOWN_MAX: usize = 5;
    if paths.is_empty() {
        return;
    }
    let mut shown = paths.to_vec();
    shown.sort();
    shown.truncate(SHOWN_MAX);
    if paths.len() > SHOWN_MAX {
        shown.push(format!("and {} more", paths.len() - SHOWN_MAX));
    }
    tell(format_args!(
        "ignored as hidden, temporary or listed in {IGNORE_FILE}: {}",
        shown.join(", ")
    ));
}

pub(super) fn import(
    storage: &Storage,
    root: &Path,
    overwrite: bool,
    as_json: bool,
) -> Result<Outcome> {
    let folder = Folder::open(root)?;
    let listing = folder.list(Scope::Markdown)?;
    let mut totals = Totals {
        ignored: listing.ignored,
        ..Totals::default()
    };
    for (path, reason) in listing.skipped {
        totals.add(&path, Err(anyhow::Error::msg(reason)));
    }
    report_excluded(&listing.excluded);
    let bar = progress_bar(listing.files.len(), "files");
    for chunk in listing.files.keys().collect::<Vec<_>>().chunks(BATCH_NOTES) {
        let read = |path: &&String| {
            Markdown::parse(
                &folder
                    .read(path)?
                    .context("the file was deleted meanwhile")?,
            )
        };
        let files = chunk.iter().map(read).collect::<Vec<_>>();
        let mut batch = Batch::begin(storage)?;
        let layout = Layout::of(&batch.names);
        for (path, file) in chunk.iter().zip(files) {
            let document = layout.note_for(path, |_, own| listing.files.contains_key(own));
            totals.add(
                path,
                file.and_then(|file| import_file(&mut batch, document, path, &file, overwrite)),
            );
            bar.inc(1);
        }
        batch.store()?;
    }
    drop(bar);
    Ok(totals.report("note", as_json))
}

fn import_file(
    batch: &mut Batch,
    document: Option<&DocumentName>,
    path: &str,
    file: &Markdown,
    overwrite: bool,
) -> Result<Copied> {
    if let Some(warning) = &file.warning {
        complain(format_args!("warning: {path}: {warning}"));
    }
    let Some(document) = document else {
        return batch.import(to_name(path), file).map(|()| Copied::Created);
    };
    let doc = batch.load(document)?;
    ensure!(!doc.version().is_empty(), NOT_DOWNLOADED);
    let current = Markdown::of(&doc);
    let (old, new) = (current.render(), file.render());
    if old == new || (!overwrite && has_same_text(&old, &new)) {
        return Ok(Copied::Unchanged);
    }
    ensure!(
        overwrite,
        "the note exists with different content; --overwrite replaces it"
    );
    batch.edit(document, |doc, now_ms| {
        Ok(file.write(&mut doc.edit(now_ms), &current)?)
    })?;
    Ok(Copied::Updated)
}

pub(super) fn export(
    storage: &Storage,
    root: &Path,
    overwrite: bool,
    as_json: bool,
) -> Result<Outcome> {
    let folder = Folder::create(root)?;
    let names = Names::load(&storage.transaction()?)?;
    let notes = Vec::from_iter(export_paths(&folder, &Layout::of(&names))?);
    let mut totals = Totals {
        ignored: (names.listed.len() + names.attachments.len() - notes.len()) as u64,
        ..Totals::default()
    };
    let mut partial = 0;
    let bar = progress_bar(notes.len(), "notes");
    for chunk in notes.chunks(BATCH_NOTES) {
        let transaction = storage.transaction()?;
        let docs = chunk
            .iter()
            .map(|(document, path)| (path, transaction.read(document)))
            .collect::<Vec<_>>();
        drop(transaction);
        for (path, doc) in docs {
            partial += u64::from(
                doc.as_ref()
                    .is_ok_and(|doc| !note::todos(doc).is_empty() || note::likes(doc) != 0),
            );
            totals.add(
                path,
                doc.map_err(Into::into)
                    .and_then(|doc| export_note(&folder, path, &doc, overwrite)),
            );
            bar.inc(1);
        }
    }
    folder.sync_parents(notes.iter().map(|(_, path)| path.as_str()))?;
    drop(bar);
    if partial > 0 {
        complain(format_args!(
            "warning: the to-dos and likes of {} are not exported; see `driftwood show --json`",
            count(partial, "note")
        ));
    }
    Ok(totals.report("file", as_json))
}

/// Returns the path of each note, in the Unicode form of an existing file that `import` would match with the note.
fn export_paths(folder: &Folder, layout: &Layout) -> Result<BTreeMap<DocumentName, String>> {
    let (files, mut paths) = (folder.list(Scope::Markdown)?.files, layout.paths.clone());
    for path in files.keys() {
        if let Some(document) = layout.note_for(path, |_, own| files.contains_key(own)) {
            paths.insert(document.clone(), path.clone());
        }
    }
    Ok(paths)
}

fn export_note(folder: &Folder, path: &str, doc: &Doc, overwrite: bool) -> Result<Copied> {
    ensure!(!doc.version().is_empty(), NOT_DOWNLOADED);
    let file = Markdown::of(doc);
    if let Some(warning) = &file.warning {
        complain(format_args!("warning: {path}: {warning}"));
    }
    let bytes = file.render();
    let copied = match folder.read(path)? {
        None => Copied::Created,
        Some(existing) if existing == bytes => return Ok(Copied::Unchanged),
        Some(_) => {
            ensure!(
                overwrite,
                "the file exists with different content; --overwrite replaces it"
            );
            Copied::Updated
        }
    };
    folder.write(path, &bytes).map(|()| copied)
}
