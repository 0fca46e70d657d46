//! Chooses the data folder, the relay and the prefix of a mirrored folder, so that two folders never share notes by accident.
//!
//! A data folder holds one notebook. The first mirrored folder uses the main data folder, and each further one gets its own.
//!
//! ```text
//! FOLDER/.driftwood/source.json  the folder's `Source`
//! DATA/folders/list.json         the paths of the folders that have been mirrored with this main data folder
//! DATA/folders/NAME/             the data folder of one of them
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure, Context as _, Result};
use driftwood_client::storage::{make_folder, Storage, Transaction};
use serde::{Deserialize, Serialize};

use crate::folder::paths::Layout;
use crate::folder::{Folder, Scope};
use crate::markdown::{has_same_text, Markdown};
use crate::mirror;
use crate::names::{first_free, Names};
use crate::note::notebook;

const SOURCE: &str = ".driftwood/source.json";
const FOLDERS: &str = "folders";
const LIST: &str = "folders/list.json";
const FORMAT: u32 = 1;

/// Where the notes of a mirrored folder come from.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Source {
    format: u32,
    pub(crate) relay: Option<String>,
    pub(crate) prefix: String,
    /// The name of the folder's own data folder, or `None` for the main one.
    data: Option<String>,
}

impl Source {
    fn read(folder: &Folder) -> Result<Option<Self>> {
        let parse = || {
            let Some(bytes) = folder.read(SOURCE)? else {
                return Ok(None);
            };
            let source: Self = serde_json::from_str(&driftwood_client::text::decode(&bytes)?)?;
            ensure!(
                source.format <= FORMAT,
                "a newer version of driftwood wrote it"
            );
            let is_name = |it: &String| it.chars().all(|it| it.is_ascii_hexdigit() || it == '~');
            ensure!(source.data.iter().all(is_name), "`data` is not valid");
            ensure!(
                source.prefix.is_empty()
                    || crate::prefix::parse(&source.prefix).as_ref() == Ok(&source.prefix),
                "`prefix` is not valid"
            );
            Ok(Some(source))
        };
        parse().with_context(|| {
            let path = folder.root.join(SOURCE);
            format!(
                "cannot read {}; delete it, and pass --relay and --prefix as at first",
                path.display()
            )
        })
    }

    /// Returns the source of a folder that has been mirrored.
    pub(crate) fn of(root: &Path) -> Result<Self> {
        let folder = Folder::open(root)?;
        match Self::read(&folder)? {
            Some(source) => Ok(source),
            None if mirror::predates_sources(&folder) => Ok(Self::default()),
            None => bail!(
                "{} is not mirrored; see `driftwood help mirror`",
                root.display()
            ),
        }
    }

    /// Returns the path of the folder's own data folder, if it has one.
    pub(crate) fn own_data(&self, main: &Storage) -> Option<PathBuf> {
        Some(main.path().join(FOLDERS).join(self.data.as_ref()?))
    }
}

/// The source that a run of `mirror` will use.
pub(crate) struct Choice {
    pub(crate) source: Source,
    /// Whether an earlier release has mirrored the folder, without recording its source.
    pub(crate) is_upgrade: bool,
    /// Whether the folder has just been given its own data folder.
    pub(crate) is_separated: bool,
    folder: Folder,
    main: Storage,
}

impl Choice {
    /// Combines the command line with what the folder remembers. Nothing is recorded until [`Self::save`].
    pub(crate) fn make(
        main: &Storage,
        folder: Folder,
        relay: Option<String>,
        prefix: Option<String>,
    ) -> Result<Self> {
        let saved = Source::read(&folder)?;
        let is_upgrade = saved.is_none() && mirror::predates_sources(&folder);
        let is_new = saved.is_none() && !is_upgrade;
        let mut source = saved.unwrap_or_default();
        source.format = FORMAT;
        if let Some(prefix) = prefix {
            ensure!(
                is_new || prefix == source.prefix,
                "{} is already mirrored under the prefix `{}`; to use another prefix, copy its files to a new folder",
                folder.root.display(),
                source.prefix
            );
            source.prefix = prefix;
        }

        let store = main.transaction()?;
        let (last, roots) = (store.last_relay().map(str::to_owned), read_list(main));
        let others = roots.iter().filter(|it| **it != folder.root);
        let others: Vec<_> = others
            .filter_map(|it| Some((it, Source::read(&Folder::open(it).ok()?).ok()??)))
            .collect();
        let is_main_taken = others.iter().any(|(_, it)| it.data.is_none());
        // The folder may come from another computer, or have lost the data folder that it used.
        let is_displaced = source.data.is_none() && is_main_taken && !roots.contains(&folder.root);
        let needs_data = is_new || (is_displaced && !is_upgrade);
        source.relay = relay.or(source.relay);
        if source.relay.is_none() && source.data.is_none() && (is_new || !needs_data) {
            source.relay.clone_from(&last);
        }
        if let Some(relay) = source.relay.as_ref().filter(|_| is_new) {
            let twin = others.iter().find(|(_, it)| {
                let fallback = last.as_ref().filter(|_| it.data.is_none());
                it.prefix == source.prefix && it.relay.as_ref().or(fallback) == Some(relay)
            });
            if let Some((twin, _)) = twin {
                bail!(
                    "{} would get the notes of {}, which is mirrored through {relay} too; to keep them apart, pass a --prefix or another --relay; for a second copy, pass another --data",
                    folder.root.display(),
                    twin.display()
                );
            }
        }
        let is_separated = needs_data
            && !(source.prefix.is_empty()
                && may_use_main(&store, &folder, source.relay.as_deref(), is_main_taken)?);
        if is_separated {
            // A folder that has lost its `.driftwood` finds its data folder again by this name.
            let facts = format!("{:?}", (&folder.root, &source.relay, &source.prefix));
            let is_free = |name: &str| others.iter().all(|it| it.1.data.as_deref() != Some(name));
            source.data = Some(first_free(&mirror::hash(facts.as_bytes())[..16], is_free));
        }
        Ok(Self {
            source,
            is_upgrade,
            is_separated,
            folder,
            main: main.clone(),
        })
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    pub(crate) fn main_data(&self) -> &Path {
        self.main.path()
    }

    /// Records the choice. The caller must hold the mirror's lock.
    pub(crate) fn save(&self) -> Result<()> {
        let _lock = self.main.transaction()?;
        let mut list = read_list(&self.main);
        // JSON cannot hold a path that is not Unicode.
        if self.folder.root.to_str().is_some() && list.insert(self.folder.root.clone()) {
            make_folder(&self.main.path().join(FOLDERS))?;
            write(&Folder::open(self.main.path())?, LIST, &list)?;
        }
        if Source::read(&self.folder)?.as_ref() != Some(&self.source) {
            write(&self.folder, SOURCE, &self.source)?;
        }
        Ok(())
    }
}

/// Returns whether a folder gets only its own notes from the main data folder. With `is_taken`, another folder uses that one.
fn may_use_main(
    store: &Transaction,
    folder: &Folder,
    relay: Option<&str>,
    is_taken: bool,
) -> Result<bool> {
    match (relay, store.last_relay()) {
        (_, Some(last)) => Ok(!is_taken && relay == Some(last)),
        (None, None) if !is_taken => Ok(true),
        (Some(_), None) if is_taken => Ok(false),
        (_, None) => {
            let mut notes: BTreeSet<_> = store.documents()?.into_iter().map(|it| it.name).collect();
            notes.remove(&notebook());
            if notes.is_empty() {
                return Ok(!is_taken);
            }
            // The notes are the folder's own if it has all of them, as after an import.
            let layout = Layout::of(&Names::read(store));
            for path in folder.list(Scope::Markdown)?.files.keys() {
                let document = layout.note_for(path, |_, _| false);
                if let Some((document, Ok(Some(file)))) = document.map(|it| (it, folder.read(path)))
                {
                    let note = store.read(document).map(|it| Markdown::of(&it).render());
                    if note.is_ok_and(|it| has_same_text(&it, &file)) {
                        notes.remove(document);
                    }
                }
            }
            Ok(notes.is_empty())
        }
    }
}

/// A lost list is rebuilt as its folders are mirrored again.
fn read_list(main: &Storage) -> BTreeSet<PathBuf> {
    let bytes = std::fs::read(main.path().join(LIST)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

fn write(folder: &Folder, path: &str, value: &impl Serialize) -> Result<()> {
    let written = folder.write(path, &serde_json::to_vec(value)?);
    written.with_context(|| format!("cannot write {}", folder.root.join(path).display()))?;
    Ok(folder.sync_parents([path])?)
}
