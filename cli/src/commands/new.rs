//! `driftwood new`: creates a note and lists it.

use anyhow::{bail, Result};
use driftwood_client::storage::Storage;
use driftwood_client::DocumentName;
use serde_json::json;

use super::{check_is_note, now_ms, Outcome};
use crate::note;
use crate::output::confirm;

pub(super) fn run(
    storage: &Storage,
    name: &DocumentName,
    title: Option<&str>,
    text: Option<&str>,
    as_json: bool,
) -> Result<Outcome> {
    check_is_note(name)?;
    if name.as_str().chars().any(char::is_control) || name.as_str().trim() != name.as_str() {
        bail!("a name must not contain control characters, or leading or trailing whitespace");
    }
    let notebook = note::notebook();
    let mut store = storage.transaction()?;
    let lease = store.lease()?;
    let mut list = store.load(&notebook, &lease)?;
    let mut doc = store.load(name, &lease)?;
    if note::listed(&list).contains_key(name) {
        bail!("note `{name}` already exists; open it with `driftwood edit {name}`");
    }
    if !doc.version().is_empty() {
        bail!("note `{name}` already exists but is unlisted; restore it with `driftwood set {name} listed yes`");
    }
    let now = now_ms();

    let mut edit = doc.edit(now);
    // A title even when none is given: so that the note is there and has something to show.
    note::set_title(&mut edit, title.unwrap_or_default())?;
    if let Some(text) = text {
        edit.text(note::BODY).insert(0, text)?;
    }
    store.append(name, &edit.commit())?;

    let mut edit = list.edit(now);
    note::list(&mut edit, name, now)?;
    store.append(&notebook, &edit.commit())?;
    store.commit()?;
    confirm(
        as_json,
        &format!("created {name}"),
        &json!({ "name": name.as_str() }),
    );
    Ok(Outcome::Done)
}
