//! `driftwood forget`: deletes the local copy of a note.

use anyhow::{Result, bail};
use driftwood_client::storage::Storage;
use serde_json::json;

use super::{Outcome, count};
use crate::names::NoteName;
use crate::note;
use crate::output::{complain, confirm};

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    unsynced: bool,
    as_json: bool,
) -> Result<Outcome> {
    let mut store = storage.transaction()?;
    let mut stored = store.documents()?.into_iter();
    let Some(document) = stored.find(|document| document.name == name.document) else {
        bail!("no document `{name}` on this device; see `driftwood list --all`");
    };
    let lost = document.version.ahead_of(&store.acknowledged(name));
    if !unsynced && document.damaged {
        bail!(
            "`{name}` is damaged and may have unsynced changes; `driftwood forget {name} --unsynced` deletes it anyway"
        );
    }
    if !unsynced && lost > 0 {
        bail!(
            "{} of `{name}` would be lost (not acknowledged by a relay); upload with `driftwood sync {name}`, or discard with `driftwood forget {name} --unsynced`",
            count(lost, "change")
        );
    }
    if !unsynced && let Some(files) = storage.unsent_attachments()?.get(&document.name) {
        bail!(
            "{} of `{name}` would be lost (not acknowledged by a relay); upload with `driftwood sync {name}`, or discard with `driftwood forget {name} --unsynced`",
            count(files.len() as u64, "attachment")
        );
    }
    if !unsynced && storage.refused()?.iter().any(|it| it.name == document.name) {
        bail!(
            "refused edits of `{name}` would be lost; see `driftwood refused {name}`, or discard them with `driftwood forget {name} --unsynced`"
        );
    }
    // A read error is tolerated, because the notebook (the list of notes) may itself be damaged.
    let notebook = store.read(&note::notebook());
    let is_listed =
        notebook.is_ok_and(|notebook| note::listed(&notebook).contains_key(&name.document));
    store.force_remove(&document)?;
    if let Err(error) = store.scrub() {
        complain(format_args!(
            "the deleted data could not be removed from the store's files yet: {error}"
        ));
    }
    let comes_back = if is_listed {
        format!(
            "; it is still on the list, so `driftwood sync` will download it again (`driftwood set {name} listed no` unlists it on all devices)"
        )
    } else {
        String::new()
    };
    confirm(
        as_json,
        &format!("{name}: deleted from this device{comes_back}"),
        &json!({ "name": name.as_str(), "here": false }),
    );
    Ok(Outcome::Done)
}
