//! Maps note names to file paths and back.
//!
//! Note names are untrusted, because collaborators choose them. Escaping ensures that every path is relative, is not
//! hidden, and has a Markdown extension unless it belongs to an attachment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::rc::Rc;

use driftwood_client::DocumentName;
use unicode_normalization::{UnicodeNormalization as _, is_nfc};

use crate::names::{Names, first_free, shorten};
use crate::note;

const FILE_NAME_BYTES_MAX: usize = 255;
const CONFLICT_LABEL: &str = " (conflict)";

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

pub(crate) fn to_path(name: &str) -> String {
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

fn to_attachment_path(name: &str) -> String {
    let components = name.split('/').map(|it| escape(it, cfg!(windows)));
    let path = components.collect::<Vec<_>>().join("/");
    if is_markdown(&path) {
        path + ".bin"
    } else {
        path
    }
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
    let (stem, extension) = match file.rfind('.') {
        _ if is_markdown(file) => (to_name(file), ".md"),
        Some(at) if file.len() - at <= 16 => file.split_at(at),
        _ => (file, ""),
    };
    let stem = format!("{folder}{}{label}", shorten(stem));
    first_free(&stem, |stem| is_free(&format!("{stem}{extension}"))) + extension
}

/// Finds a free path for a conflict copy of `path`.
pub(crate) fn conflict_copy(path: &str, is_free: impl FnMut(&str) -> bool) -> String {
    sibling(path, CONFLICT_LABEL, is_free)
}

/// Like [`conflict_copy`]. With `is_local`, the path ends with `~`, so the mirror ignores the copy as a temporary file.
pub(crate) fn any_conflict_copy(
    path: &str,
    is_local: bool,
    mut is_free: impl FnMut(&str) -> bool,
) -> String {
    let suffix = if is_local { "~" } else { "" };
    conflict_copy(path, |it| is_free(&format!("{it}{suffix}"))) + suffix
}

pub(crate) fn is_conflict_copy(path: &str) -> bool {
    path.contains(CONFLICT_LABEL)
}

/// Returns the folders that contain `path`, outermost first.
pub(crate) fn folders_of(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..at])
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns whether two files cannot both exist, because the path of one is a folder of the other.
pub(crate) fn are_nested(a: &str, b: &str) -> bool {
    folders_of(a).any(|it| it == b) || folders_of(b).any(|it| it == a)
}

/// How a file system compares paths.
#[derive(Clone, Copy)]
pub(crate) struct FileSystem {
    pub(crate) ignores_case: bool,
}

impl Default for FileSystem {
    /// Describes the platform's usual file system.
    fn default() -> Self {
        Self {
            ignores_case: cfg!(any(target_os = "macos", windows)),
        }
    }
}

impl FileSystem {
    /// Returns a key that is equal for paths that name the same file. macOS also ignores Unicode normalization.
    pub(crate) fn key(self, path: &str) -> String {
        if self.ignores_case {
            path.to_lowercase().nfc().collect()
        } else if cfg!(target_os = "macos") {
            path.nfc().collect()
        } else {
            path.to_owned()
        }
    }

    /// Returns whether two paths differ only in ways that are no rename: in Unicode normalization, or in the case of a folder
    /// where the file system ignores it. There, the file `work/b.md` lands in an existing folder `Work`.
    pub(crate) fn is_same_name(self, a: &str, b: &str) -> bool {
        let parts = |path: &str| {
            let path: String = path.nfc().collect();
            let (folder, file) = path.rsplit_once('/').unwrap_or(("", &path));
            (self.key(folder), file.to_owned())
        };
        a == b || parts(a) == parts(b)
    }
}

/// A distinct path for each listed Markdown note.
#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) paths: BTreeMap<DocumentName, String>,
    file_system: FileSystem,
    owners: BTreeMap<String, DocumentName>,
    /// The owners of paths that are not in Unicode's composed form (NFC), by that form.
    decomposed: BTreeMap<String, DocumentName>,
}

impl Layout {
    pub(crate) fn of(names: &Names) -> Self {
        Self::new(names, Vec::new(), FileSystem::default())
    }

    /// Also gives a path to each listed attachment.
    pub(crate) fn with_attachments(names: &Names, file_system: FileSystem) -> Self {
        let attachments = names.attachments.iter();
        let attachments = attachments.map(|(document, name)| (document, to_attachment_path(name)));
        Self::new(names, attachments.collect(), file_system)
    }

    fn new(
        names: &Names,
        attachments: Vec<(&DocumentName, String)>,
        file_system: FileSystem,
    ) -> Self {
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
        let mut layout = Self {
            file_system,
            ..Self::default()
        };
        let notes = notes
            .into_iter()
            .map(|(document, _, path)| (document, path));
        let files: Vec<_> = notes.chain(attachments).collect();
        // A folder keeps its name, and a file of the same name gets a suffix.
        let folders: BTreeSet<_> = files.iter().flat_map(|(_, it)| folders_of(it)).collect();
        let folders: BTreeSet<_> = folders.into_iter().map(|it| file_system.key(it)).collect();
        for (document, mut path) in files {
            let is_free = |path: &str| {
                layout.owner(path).is_none() && !folders.contains(&file_system.key(path))
            };
            if !is_free(&path) {
                path = sibling(&path, "", is_free);
            }
            layout.add(document, path);
        }
        layout
    }

    fn add(&mut self, document: &DocumentName, path: String) {
        let key = self.file_system.key(&path);
        if !is_nfc(&key) {
            self.decomposed
                .insert(key.nfc().collect(), document.clone());
        }
        self.owners.insert(key, document.clone());
        self.paths.insert(document.clone(), path);
    }

    pub(crate) fn owner(&self, path: &str) -> Option<&DocumentName> {
        self.owners.get(&self.file_system.key(path))
    }

    /// Finds the note that a new file stands for. That is the owner of its path, or else a note whose path differs only in Unicode
    /// normalization, unless `has_file` finds a file of its own for that note and its path.
    pub(crate) fn note_for(
        &self,
        path: &str,
        has_file: impl Fn(&DocumentName, &str) -> bool,
    ) -> Option<&DocumentName> {
        self.owner(path).or_else(|| {
            let key: String = self.file_system.key(path).nfc().collect();
            let document = self.owners.get(&key).or_else(|| self.decomposed.get(&key));
            document.filter(|it| !has_file(it, &self.paths[*it]))
        })
    }
}

/// The last result of [`Layout::with_attachments`]. Most saves change no name, and can reuse it.
#[derive(Default)]
pub(crate) struct LayoutCache(Option<(Names, Rc<Layout>)>);

impl LayoutCache {
    /// All calls must pass the same `file_system`.
    pub(crate) fn get(&mut self, names: &Names, file_system: FileSystem) -> Rc<Layout> {
        self.0.take_if(|(cached, _)| cached != names);
        let compute = || {
            (
                names.clone(),
                Rc::new(Layout::with_attachments(names, file_system)),
            )
        };
        Rc::clone(&self.0.get_or_insert_with(compute).1)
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

    #[test]
    fn only_the_case_of_a_folder_is_no_rename_where_the_file_system_ignores_case() {
        let [folding, exact] = [true, false].map(|ignores_case| FileSystem { ignores_case });
        assert!(folding.is_same_name("Work/b.md", "work/b.md"));
        assert!(!folding.is_same_name("work/B.md", "work/b.md"));
        assert!(!exact.is_same_name("Work/b.md", "work/b.md"));
        assert!(exact.is_same_name("caf\u{e9}.md", "cafe\u{301}.md"));
    }

    proptest! {
        #[test]
        fn every_note_name_maps_to_a_safe_file_path(name in "([./\\\\\0 a%]|\\.md|\\.MD|é{130}){0,8}") {
            let path = to_path(&name);
            prop_assert!(is_markdown(&path));
            let attachment = to_attachment_path(&name);
            prop_assert!(!is_markdown(&attachment));
            prop_assert!(attachment.split('/').all(|it| !it.is_empty() && !it.starts_with('.')));
            for component in path.split('/') {
                prop_assert!((1..=255).contains(&component.len()));
                prop_assert!(!component.starts_with('.') && !component.contains('\0'));
            }
            prop_assert_eq!(to_path(to_name(&path)), path);
        }
    }
}
