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

use anyhow::{Context as _, Result, bail, ensure};
use driftwood_client::storage::{Storage, Transaction, make_folder};
use serde::{Deserialize, Serialize};

use crate::folder::ignore::{IGNORE_FILE, IgnoreRules};
use crate::folder::paths::Layout;
use crate::folder::{Folder, Scope};
use crate::markdown::{Markdown, has_same_text};
use crate::mirror;
use crate::names::{Names, first_free};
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

    /// Returns the source of a folder that has been mirrored with this main data folder.
    pub(crate) fn of(main: &Storage, root: &Path) -> Result<Self> {
        let folder = Folder::open(root)?;
        match Self::read(&folder)? {
            Some(source) if read_list(main.path()).contains(&folder.root) => Ok(source),
            Some(_) => bail!(
                "{} has not been mirrored here with this data folder; mirror it once, or pass its --data",
                root.display()
            ),
            None if mirror::predates_sources(&folder) => Ok(Self::default()),
            None => bail!(
                "{} is not mirrored; see `driftwood help mirror`",
                root.display()
            ),
        }
    }

    /// Returns the path of the folder's own data folder, if it has one.
    pub(crate) fn own_data(&self, main: &Path) -> Option<PathBuf> {
        Some(main.join(FOLDERS).join(self.data.as_ref()?))
    }
}

/// Another mirrored folder on this computer.
struct Neighbour {
    root: PathBuf,
    source: Source,
}

/// The source that a run of `mirror` will use.
pub(crate) struct Choice {
    pub(crate) source: Source,
    /// The relay that the folder has had so far.
    pub(crate) previous: Option<String>,
    /// Whether an earlier release has mirrored the folder, without recording its source.
    pub(crate) is_upgrade: bool,
    /// Whether the folder has just been given its own data folder.
    pub(crate) is_separated: bool,
    /// The relay that stays recorded until the chosen one has answered.
    proven: Option<String>,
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
        let (saved, root) = (Source::read(&folder)?, folder.root.display());
        let is_upgrade = saved.is_none() && mirror::predates_sources(&folder);
        let mut is_new = saved.is_none() && !is_upgrade;
        let lacks_state = is_new;
        let mut source = saved.unwrap_or_default();
        source.format = FORMAT;
        if let Some(prefix) = prefix.filter(|it| *it != source.prefix) {
            ensure!(
                is_new || !mirror::has_notes(&folder),
                "{root} is already mirrored {}; to upload its notes again under another prefix, delete its .driftwood folder",
                match source.prefix.as_str() {
                    "" => "without a prefix".to_owned(),
                    prefix => format!("under the prefix `{prefix}`"),
                }
            );
            (is_new, source.prefix, source.data) = (true, prefix, None);
        }

        let (last, roots) = (last_relay(main)?, read_list(main.path()));
        let neighbours = neighbours(&roots, &folder.root, last.as_deref());
        let is_main_taken = neighbours.iter().any(|it| it.source.data.is_none());
        // Otherwise the folder has moved, comes from another computer, or has lost the data folder that it used.
        let is_known = roots.contains(&folder.root) && !is_new;
        let needs_data =
            is_new || (source.data.is_none() && is_main_taken && !is_known && !is_upgrade);
        let used = match source.own_data(main.path()) {
            Some(own) => last_relay(&Storage::open(own)?)?,
            None => last.clone(),
        };
        // Another command may have moved the folder's notes to a new relay.
        let has_moved = || is_known && used != source.relay && mirror::has_notes(&folder);
        if used.is_some() && !needs_data && (source.relay.is_none() || has_moved()) {
            source.relay = used;
        }
        let (mut previous, proven) = (source.relay.clone(), source.relay.clone());
        source.relay = relay.or(source.relay);
        if let Some(last) = last.filter(|_| is_new && source.relay.is_none()) {
            ensure!(
                roots.is_empty(),
                "{root} has no relay yet; pass --relay, or another --data to mirror without one"
            );
            source.relay = Some(last);
        }

        for other in &neighbours {
            if is_new {
                check_not_nested(&folder.root, &other.root)?;
            }
            if source.relay.is_some() && source.relay == other.source.relay {
                ensure!(
                    !is_new || source.prefix != other.source.prefix,
                    sharing_error(&other.root)
                );
                check_subfolder(&folder.root, &source.prefix, &other.source.prefix)?;
                if is_new {
                    check_subfolder(&other.root, &other.source.prefix, &source.prefix)?;
                }
            }
        }
        let is_separated = needs_data
            && !(source.prefix.is_empty()
                && may_use_main(
                    &main.transaction()?,
                    &folder,
                    source.relay.as_deref(),
                    is_main_taken,
                )?);
        if is_separated {
            // A folder that has lost its `.driftwood` finds its data folder again by this name.
            let facts = format!("{:?}", (&folder.root, &source.relay, &source.prefix));
            let is_free = |name: &str| {
                neighbours
                    .iter()
                    .all(|it| it.source.data.as_deref() != Some(name))
            };
            source.data = Some(first_free(&mirror::hash(facts.as_bytes())[..16], is_free));
        }
        let is_unused = |data: PathBuf| !data.exists();
        if lacks_state
            && roots.contains(&folder.root)
            && source.own_data(main.path()).is_some_and(is_unused)
        {
            previous = Some("the relay and prefix that this folder had before".to_owned());
        }
        Ok(Self {
            source,
            previous,
            is_upgrade,
            is_separated,
            proven,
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

    /// Records the choice, but a new relay only if it has answered. The caller must hold the mirror's lock.
    pub(crate) fn save(&self, has_answered: bool) -> Result<()> {
        let mut source = self.source.clone();
        if !has_answered {
            source.relay.clone_from(&self.proven);
        }
        let _lock = self.main.transaction()?;
        let mut list = read_list(self.main.path());
        // JSON cannot hold a path that is not Unicode.
        if self.folder.root.to_str().is_some() && list.insert(self.folder.root.clone()) {
            make_folder(&self.main.path().join(FOLDERS))?;
            write(&Folder::open(self.main.path())?, LIST, &list)?;
        }
        if Source::read(&self.folder)?.as_ref() != Some(&source) {
            write(&self.folder, SOURCE, &source)?;
        }
        Ok(())
    }
}

fn last_relay(storage: &Storage) -> Result<Option<String>> {
    Ok(storage.transaction()?.last_relay().map(str::to_owned))
}

/// Returns the other folders that still exist. `last` is the relay of the main data folder.
fn neighbours(roots: &BTreeSet<PathBuf>, except: &Path, last: Option<&str>) -> Vec<Neighbour> {
    let others = roots.iter().filter(|it| *it != except);
    let read = |root: &PathBuf| {
        let mut source = Source::read(&Folder::open(root).ok()?).ok()??;
        if source.relay.is_none() && source.data.is_none() {
            source.relay = last.map(str::to_owned);
        }
        let root = root.clone();
        Some(Neighbour { root, source })
    };
    others.filter_map(read).collect()
}

/// The outer of two nested folders would upload the files of the inner one.
fn check_not_nested(a: &Path, b: &Path) -> Result<()> {
    for (outer, inner) in [(a, b), (b, a)] {
        if let Ok(path) = inner.strip_prefix(outer) {
            let file = format!("{}/a.md", path.to_string_lossy().replace('\\', "/"));
            ensure!(
                IgnoreRules::read(outer)?.excludes(&file),
                "{} is inside {}, whose mirror would sync its files too; list it in that folder's {IGNORE_FILE}",
                inner.display(),
                outer.display()
            );
        }
    }
    Ok(())
}

/// Refuses a folder whose notes would lie under another folder's prefix on the same relay.
fn check_subfolder(root: &Path, prefix: &str, other: &str) -> Result<()> {
    let subfolder = other.strip_prefix(prefix).filter(|it| !it.is_empty());
    if let Some(path) = subfolder.map(|it| root.join(it)).filter(|it| it.exists()) {
        bail!(
            "another folder's prefix `{other}` also has the notes in {}; rename that subfolder, or choose another prefix",
            path.display()
        );
    }
    Ok(())
}

/// Returns the mirrored folders that have this process's prefix but another data folder, each with that data folder.
/// There are none if `data` itself has no mirrored folder, and is not about to get one.
pub(crate) fn rivals(data: &Path, is_mirror: bool) -> Vec<(PathBuf, PathBuf)> {
    let outer = data
        .ancestors()
        .nth(2)
        .filter(|it| it.join(FOLDERS).as_path() == data.parent().unwrap_or(data));
    let main = outer.filter(|it| it.join(LIST).exists()).unwrap_or(data);
    let mut all = neighbours(&read_list(main), Path::new(""), None);
    all.retain(|it| it.source.prefix == crate::prefix::get());
    let with_data = |it: Neighbour| (it.root, it.source.own_data(main).unwrap_or(main.to_owned()));
    let (own, others): (Vec<_>, _) = all.into_iter().map(with_data).partition(|it| it.1 == data);
    if is_mirror || !own.is_empty() {
        others
    } else {
        Vec::new()
    }
}

pub(crate) fn sharing_error(other: &Path) -> String {
    format!(
        "this would mix these notes with those of {}, which has the same relay and prefix; to keep them apart, use another relay or prefix; for a second copy, pass another --data",
        other.display()
    )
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
fn read_list(main: &Path) -> BTreeSet<PathBuf> {
    let bytes = std::fs::read(main.join(LIST)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

fn write(folder: &Folder, path: &str, value: &impl Serialize) -> Result<()> {
    let written = folder.write(path, &serde_json::to_vec(value)?);
    written.with_context(|| format!("cannot write {}", folder.root.join(path).display()))?;
    Ok(folder.sync_parents([path])?)
}
