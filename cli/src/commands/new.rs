//! `driftwood new`: creates a note and adds it to the note list.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::Storage;
use serde_json::json;

use super::{Outcome, check_is_note, read_input};
use crate::batch::Batch;
use crate::markdown::Markdown;
use crate::names::{NoteName, check_new};
use crate::note;
use crate::output::{complain, confirm};

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    title: Option<&str>,
    text: Option<&str>,
    from: Option<&Path>,
    as_json: bool,
) -> Result<Outcome> {
    check_is_note(name)?;
    check_new(name.as_str())?;
    let file = from.map(read_markdown).transpose()?.unwrap_or_default();
    let mut batch = Batch::begin(storage)?;
    if batch.names.find(name.as_str()).is_some() {
        bail!("note `{name}` already exists; open it with `driftwood edit {name}`");
    }
    // A renamed note keeps its original document name. If a new note reuses that name, it needs a different document name.
    let recorded = batch.names.recorded.get(&name.document);
    let document = if recorded.is_some_and(|recorded| recorded != name.as_str()) {
        batch.allocate(name.as_str())
    } else {
        name.document.clone()
    };
    batch.edit(&document, |doc, now_ms| {
        if !doc.version().is_empty() {
            bail!("note `{name}` already exists but is unlisted; restore it with `driftwood set {name} listed yes`");
        }
        let mut edit = doc.edit(now_ms);
        file.write(&mut edit, &Markdown::default())?;
        // A document exists only once it has a change, so a blank note gets an empty title.
        if title.is_some() || from.is_none() {
            note::set_title(&mut edit, title.unwrap_or_default())?;
        }
        if let Some(text) = text {
            edit.text(note::BODY).insert(0, text)?;
        }
        Ok(())
    })?;
    batch.list_as(&document, name.as_str())?;
    batch.store()?;
    drop(batch);
    confirm(
        as_json,
        &format!("created {name}"),
        &json!({ "name": name.as_str() }),
    );
    Ok(Outcome::Done)
}

fn read_markdown(path: &Path) -> Result<Markdown> {
    let file = read_input(path, Markdown::parse).context("no note was created")?;
    if let Some(warning) = &file.warning {
        complain(format_args!("warning: {}: {warning}", path.display()));
    }
    Ok(file)
}
