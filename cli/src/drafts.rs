//! Draft files, for an external editor and for text that could not be stored.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use driftwood_client::DocumentName;
use driftwood_client::storage::{Storage, make_folder};

/// Writes a new draft file in the data folder or, failing that, in the system's temporary folder.
pub(crate) fn save(storage: &Storage, name: &DocumentName, text: &str) -> Result<PathBuf> {
    write(&storage.path().join("drafts"), name, text)
        .or_else(|_| write(&std::env::temp_dir(), name, text))
        .context("cannot create a draft file")
}

fn write(folder: &Path, name: &DocumentName, text: &str) -> Result<PathBuf> {
    make_folder(folder)?;
    let safe: String = name
        .as_str()
        .chars()
        .take(40)
        .map(|c| if c.is_alphanumeric() { c } else { '-' })
        .collect();
    let mut file = tempfile::Builder::new()
        .prefix(&format!("{safe}."))
        .suffix(".md")
        .tempfile_in(folder)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file.keep()?.1)
}
