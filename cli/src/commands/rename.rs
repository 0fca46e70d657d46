//! `driftwood rename`: changes a note's name on all devices.

use anyhow::{Result, bail};
use driftwood_client::storage::Storage;
use serde_json::json;

use super::{Outcome, check_is_note};
use crate::batch::Batch;
use crate::names::{NoteName, check_new};
use crate::output::confirm;

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    new_name: &NoteName,
    as_json: bool,
) -> Result<Outcome> {
    check_is_note(name)?;
    check_is_note(new_name)?;
    check_new(new_name.as_str())?;
    let mut batch = Batch::begin(storage)?;
    if !batch.names.listed.contains_key(&name.document) {
        bail!("no note `{name}` is on the list; see `driftwood list`");
    }
    if batch
        .names
        .find(new_name.as_str())
        .is_some_and(|other| *other != name.document)
    {
        bail!("note `{new_name}` already exists; choose another name");
    }
    batch.check_alias(name, new_name.as_str())?;
    batch.list_as(name, new_name.as_str())?;
    batch.store()?;
    drop(batch);
    let facts = json!({ "name": new_name.as_str(), "document": name.document.as_str() });
    confirm(as_json, &format!("renamed {name} to {new_name}"), &facts);
    Ok(Outcome::Done)
}
