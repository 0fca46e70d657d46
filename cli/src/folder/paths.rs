//! Maps note names to file paths and back.
//!
//! Note names are untrusted, because collaborators choose them. Escaping ensures that every path is relative, is not
//! hidden and has a Markdown extension.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use driftwood_client::DocumentName;
use unicode_normalization::UnicodeNormalization as _;

use crate::names::{first_free, shorten, Names};
use crate::note;

const FILE_NAME_BYTES_MAX: usize = 255;

pub(crate) fn is_markdown(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| {
        ["md", "markdown"]
            .iter()
            .any(|it| extension.eq_ignore_ascii_case(it))
    })
}

/// Converts a file path to a note name by removing `.md`. Other extensions are kept, so that the path can be restored.
pub(crate) fn to_name(path: &str) -> &str {
    path.strip_suffix(".md")
        .filter(|name| !is_markdown(name))
        .unwrap_or(path)
}

fn to_path(name: &str) -> String {
    let mut components = name
        .split('/')
        .map(|it| escape(it, cfg!(windows)))
        .collect::<Vec<_>>();
    let mut file = components.pop().unwrap_or_default();
    if !is_markdown(&file) {
        file += ".md";
    }
    if file.len() > FILE_NAME_BYTES_MAX {
        file = format!("{}.md", shorten(&file));
    }
    components.push(file);
    components.join("/")
}

fn escape(component: &str, for_windows: bool) -> String {
    let stem = component
        .split('.')
        .next()
        .unwrap_or_default()
        .trim_end()
        .to_ascii_uppercase();
    let is_device = matches!(&*stem, "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$")
        || matches!(stem.strip_suffix(char::is_numeric), Some("COM" | "LPT"));
    let mut escaped = String::new();
    for (at, c) in component.char_indices() {
        let (is_first, is_last) = (at == 0, at + 1 == component.len());
        let windows_forbids =
            "<>:\"\\|?*".contains(c) || (is_first && is_device) || (is_last && ". ".contains(c));
        if c.is_control() || (is_first && c == '.') || (for_windows && windows_forbids) {
            let _ = write!(escaped, "%{:02X}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    match escaped.len() {
        0 => "_".to_owned(),
        1..=FILE_NAME_BYTES_MAX => escaped,
        _ => shorten(&escaped).to_owned(),
    }
}

/// Finds a free path beside `path`, with a label and, if necessary, a number before the extension.
pub(crate) fn sibling(path: &str, label: &str, mut is_free: impl FnMut(&str) -> bool) -> String {
    let (folder, file) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let stem = format!("{folder}{}{label}", shorten(to_name(file)));
    first_free(&stem, |stem| is_free(&format!("{stem}.md"))) + ".md"
}

/// Returns a key that is equal for paths that name the same file. The usual file systems of macOS and Windows ignore
/// case, and those of macOS also ignore Unicode normalization.
pub(crate) fn comparison_key(path: &str) -> String {
    if cfg!(any(target_os = "macos", windows)) {
        path.to_lowercase().nfc().collect()
    } else {
        path.to_owned()
    }
}

/// A distinct path for each listed Markdown note.
#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) paths: BTreeMap<DocumentName, String>,
    owners: BTreeMap<String, DocumentName>,
}

impl Layout {
    pub(crate) fn of(names: &Names) -> Self {
        let notes = names
            .listed
            .iter()
            .filter(|(document, _)| note::is_markdown(document));
        let mut notes = notes
            .map(|(document, name)| (document, name, to_path(name)))
            .collect::<Vec<_>>();
        // Assign paths first to the notes whose names need no escaping. A note imported from a file then keeps that file's
        // path, even if another note's name escapes to the same path.
        notes.sort_by_key(|(_, name, path)| to_name(path) != *name);
        let mut layout = Self::default();
        for (document, _, mut path) in notes {
            if layout.owner(&path).is_some() {
                path = sibling(&path, "", |path| layout.owner(path).is_none());
            }
            layout
                .owners
                .insert(comparison_key(&path), document.clone());
            layout.paths.insert(document.clone(), path);
        }
        layout
    }

    pub(crate) fn owner(&self, path: &str) -> Option<&DocumentName> {
        self.owners.get(&comparison_key(path))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn windows_separators_drives_and_devices_are_escaped() {
        let escaped = ["a\\..\\b", "C:", "nul.txt", "com1", "a."].map(|it| escape(it, true));
        assert_eq!(
            escaped,
            ["a%5C..%5Cb", "C%3A", "%6Eul.txt", "%63om1", "a%2E"]
        );
    }

    proptest! {
        #[test]
        fn every_note_name_maps_to_a_safe_file_path(name in "([./\\\\\0 a%]|\\.md|\\.MD|é{130}){0,8}") {
            let path = to_path(&name);
            prop_assert!(is_markdown(&path));
            for component in path.split('/') {
                prop_assert!((1..=255).contains(&component.len()));
                prop_assert!(!component.starts_with('.') && !component.contains('\0'));
            }
            prop_assert_eq!(to_path(to_name(&path)), path);
        }
    }
}
