//! `driftwood edit`: edits a note's text in an external editor.
//!
//! The diff is committed on the version that the editor received, so it merges with changes made in the meantime.

use std::ffi::OsString;
use std::io::{self};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::Storage;
use driftwood_client::text;
use driftwood_crdt::Doc;
use serde_json::json;

use super::{Outcome, STDIN, check_is_note, count, load_existing, now_ms, read_input};
use crate::names::NoteName;
use crate::note::BODY;
use crate::output::confirm;
use crate::text_edits::{Replacement, replacements, write};

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    from: Option<&Path>,
    as_json: bool,
) -> Result<Outcome> {
    check_is_note(name)?;
    let mut store = storage.transaction()?;
    let lease = store.lease()?;
    let mut doc = load_existing(&store, name, Some(&lease))?;
    drop(store);
    let old = doc.text(BODY).to_string();
    if !crate::note::is_markdown(name) {
        crate::output::complain(format_args!(
            "warning: the web demo shows `{name}` as a page or board, without this text"
        ));
    }
    if let Some(path) = from {
        let new = read_input(path, crate::markdown::encoding::note_text)?;
        if new.is_empty() && !old.is_empty() && path == Path::new(STDIN) {
            // Empty input probably means that an earlier command in the shell pipeline failed.
            bail!(
                "standard input was empty, so `{name}` is unchanged; to clear it, pass an empty file"
            );
        }
        let edits = replacements(&old, &new);
        save(storage, name, &mut doc, &edits)?;
        return Ok(report(name, &edits, as_json));
    }
    let draft = Draft::make(storage, name, &old)?;
    let _held = hold_interrupts().context("cannot install the Ctrl-C handler")?;
    let saved = draft.edit().and_then(|edits| {
        save(storage, name, &mut doc, &edits)?;
        Ok(edits)
    });
    match saved {
        Ok(edits) => {
            draft.discard();
            Ok(report(name, &edits, as_json))
        }
        Err(error) => {
            let kept = if draft.path.exists() {
                format!("your draft is {}", draft.path.display())
            } else {
                "the editor left no draft".to_owned()
            };
            Err(error.context(format!("`{name}` is unchanged; {kept}")))
        }
    }
}

fn report(name: &NoteName, edits: &[Replacement], as_json: bool) -> Outcome {
    let words = if edits.is_empty() {
        format!("{name}: nothing changed")
    } else {
        format!("{name}: {}", count(edits.len() as u64, "edit"))
    };
    let facts = json!({ "name": name.as_str(), "edits": edits.len() });
    confirm(as_json, &words, &facts);
    Outcome::Done
}

/// Ignores Ctrl-C while the returned guard lives, so that only the editor reacts to it. The guard also keeps Ctrl-C
/// from interrupting the save of the edited text.
#[cfg(unix)]
fn hold_interrupts() -> io::Result<impl Sized> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _context = runtime.enter();
    // Install a handler instead of ignoring the signal, because the editor process would inherit the ignore setting.
    Ok((
        signal(SignalKind::interrupt())?,
        signal(SignalKind::quit())?,
    ))
}

/// Ignores Ctrl-C while the returned guard lives, so that only the editor reacts to it.
#[cfg(windows)]
fn hold_interrupts() -> io::Result<impl Sized> {
    tokio::signal::windows::ctrl_c()
}

fn save(storage: &Storage, name: &NoteName, doc: &mut Doc, edits: &[Replacement]) -> Result<()> {
    if edits.is_empty() {
        return Ok(());
    }
    let before = doc.version().clone();
    let mut edit = doc.edit(now_ms());
    write(&mut edit.text(BODY), edits)?;
    let delta = edit.commit();
    let mut store = storage.transaction()?;
    if !store.version(name)?.includes(&before) {
        bail!("`{name}` was deleted from this device meanwhile");
    }
    store.append(name, &delta)?;
    Ok(store.commit()?)
}

/// The temporary file that the editor works on.
struct Draft {
    path: PathBuf,
    old: String,
    /// Whether a final line break was added to the draft file. Editors append one on save, which would look like an edit. If
    /// the note has none, it is therefore added before editing and removed afterwards.
    line_break_added: bool,
}

impl Draft {
    fn make(storage: &Storage, name: &NoteName, old: &str) -> Result<Self> {
        let line_break_added = !old.is_empty() && !old.ends_with('\n');
        let line_break = if line_break_added { "\n" } else { "" };
        let path = crate::drafts::save(storage, name, &format!("{old}{line_break}"))?;
        Ok(Self {
            path,
            old: old.to_owned(),
            line_break_added,
        })
    }

    /// Runs the editor and returns its edits.
    fn edit(&self) -> Result<Vec<Replacement>> {
        let editor = ["VISUAL", "EDITOR"]
            .iter()
            .filter_map(std::env::var_os)
            .find(|editor| !editor.is_empty())
            .unwrap_or_else(|| OsString::from("vi"));
        let status = command(&editor, &self.path)
            .status()
            .with_context(|| format!("cannot start the editor `{}`", editor.display()))?;
        if !status.success() {
            bail!(
                "the editor `{}` failed ({status}); set $VISUAL or $EDITOR to use another editor",
                editor.display()
            );
        }
        let mut new = text::read(&self.path).context("cannot read the draft back")?;
        if self.line_break_added && new.ends_with('\n') {
            new.pop();
            // The editor may have converted the added line break to CRLF.
            if new.ends_with('\r') && !self.old.ends_with('\r') {
                new.pop();
            }
        }
        Ok(replacements(&self.old, &new))
    }

    fn discard(&self) {
        // A leftover draft is harmless.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Runs the editor through the shell, because `$VISUAL` or `$EDITOR` may contain flags and quotes.
#[cfg(unix)]
fn command(editor: &OsString, path: &Path) -> Command {
    // The trap keeps the shell waiting for the editor after Ctrl-C.
    let mut script = OsString::from("trap : INT QUIT; ");
    script.push(editor);
    script.push(" \"$@\"");
    let mut command = Command::new("sh");
    command.arg("-c").arg(script).arg("driftwood").arg(path);
    command
}

/// The editor's command line is split at spaces.
#[cfg(not(unix))]
fn command(editor: &OsString, path: &Path) -> Command {
    let line = editor.to_string_lossy();
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or("notepad"));
    command.args(words).arg(path);
    command
}
