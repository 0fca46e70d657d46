//! The paths that `import` and `mirror` leave out: hidden ones, temporary files, and those in the ignore file.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result};
use ignore::gitignore::{Gitignore, GitignoreBuilder};

use crate::markdown::encoding::note_text;

/// A file in gitignore syntax, at the top of the folder.
pub(crate) const IGNORE_FILE: &str = ".driftwoodignore";

const TEMPORARY_SUFFIXES: [&str; 6] = ["~", "#", ".tmp", ".swp", ".part", ".crdownload"];

#[derive(Default)]
pub(crate) struct IgnoreRules(Option<Gitignore>);

impl IgnoreRules {
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let path = root.join(IGNORE_FILE);
        let context = || format!("cannot use {}", path.display());
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            result => result.with_context(context)?,
        };
        let mut builder = GitignoreBuilder::new(".");
        for line in note_text(&bytes).with_context(context)?.split(['\n', '\r']) {
            builder.add_line(None, line).with_context(context)?;
        }
        Ok(Self(Some(builder.build().with_context(context)?)))
    }

    /// Returns whether a file is left out, by itself or with one of its folders.
    pub(crate) fn excludes(&self, path: &str) -> bool {
        let mut folders = path.match_indices('/').map(|(at, _)| &path[..at]);
        folders.any(|folder| self.matches(folder, true)) || self.matches(path, false)
    }

    /// Returns whether a file or folder is left out, without regard to the folders above it.
    pub(super) fn matches(&self, path: &str, is_folder: bool) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        let rule = self.0.as_ref().map(|it| it.matched(path, is_folder));
        name.starts_with('.')
            || match rule.filter(|it| !it.is_none()) {
                Some(rule) => rule.is_ignore(),
                None => !is_folder && is_temporary(name),
            }
    }
}

fn is_temporary(name: &str) -> bool {
    TEMPORARY_SUFFIXES.iter().any(|it| name.ends_with(it))
        || (name.starts_with("~$") && !super::paths::is_markdown(name))
        || matches!(name, "Thumbs.db" | "desktop.ini")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_apply_with_any_line_ending() -> Result<()> {
        let folder = tempfile::tempdir()?;
        for ending in ["\n", "\r\n", "\r"] {
            let lines = ["# private", "drafts/", "*.mov", "!intro.mov"];
            std::fs::write(folder.path().join(IGNORE_FILE), lines.join(ending))?;
            let rules = IgnoreRules::read(folder.path())?;
            let excluded = ["drafts/a.md", "a.mov", "intro.mov"].map(|it| rules.excludes(it));
            assert_eq!(excluded, [true, true, false], "{ending:?}");
        }
        Ok(())
    }

    #[test]
    fn rules_apply_in_utf_16_without_a_byte_order_mark() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let units = "private.md\r\n".encode_utf16();
        let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        std::fs::write(folder.path().join(IGNORE_FILE), bytes)?;
        assert!(IgnoreRules::read(folder.path())?.excludes("private.md"));
        Ok(())
    }
}
