//! The prefix under which this process keeps its documents. A note `trip` is then the document `users/7/trip`.
//!
//! A process works on one data folder, and all notes of a data folder share one prefix. It is therefore set once, at the start.

use std::sync::OnceLock;

use anyhow::{Context as _, Result};
use driftwood_client::DocumentName;

/// Leaves at least half of a shortened document name to the note.
const BYTES_MAX: usize = 100;

static PREFIX: OnceLock<String> = OnceLock::new();

/// Parses `--prefix`, and adds the final `/`.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    let folder = text.strip_suffix('/').unwrap_or(text);
    if folder.is_empty() || folder.contains(|it: char| it == '*' || it.is_control()) {
        return Err("expected the start of a document name, such as users/7/".into());
    }
    if folder.len() >= BYTES_MAX {
        return Err(format!("a prefix has at most {BYTES_MAX} bytes"));
    }
    Ok(format!("{folder}/"))
}

pub(crate) fn set(prefix: String) {
    PREFIX.set(prefix).expect("the prefix is set only once");
}

pub(crate) fn get() -> &'static str {
    PREFIX.get().map_or("", String::as_str)
}

/// Returns the document of this name under the prefix.
pub(crate) fn document(name: &str) -> Result<DocumentName> {
    let name = format!("{}{name}", get());
    DocumentName::new(&name).with_context(|| format!("`{name}` cannot be a document's name"))
}

/// Returns a document's name without the prefix.
pub(crate) fn strip(document: &DocumentName) -> &str {
    let name = document.as_str();
    name.strip_prefix(get()).unwrap_or(name)
}

/// Parses a document name from the notebook. Collaborators write these, so a name outside the prefix is refused.
pub(crate) fn within(name: &str) -> Option<DocumentName> {
    DocumentName::new(name)
        .ok()
        .filter(|_| name.starts_with(get()))
}
