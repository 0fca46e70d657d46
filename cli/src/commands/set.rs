//! `driftwood set`: changes a note's fields, tags or to-dos, or whether it appears in the note list.

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::Storage;
use driftwood_crdt::Doc;
use driftwood_net::json;
use driftwood_sync::deletion;
use serde_json::json;

use super::{Outcome, check_is_note, load_existing, now_ms};
use crate::args::SetKey;
use crate::names::NoteName;
use crate::note::{self, Todo};
use crate::output::confirm;

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    key: &SetKey,
    value: &str,
    as_json: bool,
) -> Result<Outcome> {
    check_is_note(name)?;
    if *key == SetKey::Listed {
        return set_listed(storage, name, value, as_json);
    }
    if matches!(key, SetKey::TagAdd | SetKey::TodoAdd) && value.trim().is_empty() {
        bail!("cannot add a tag or to-do without text");
    }
    let mut store = storage.transaction()?;
    let lease = store.lease()?;
    let mut doc = load_existing(&store, name, Some(&lease))?;
    let todo = match key {
        SetKey::TodoDone(_) | SetKey::TodoRemove => Some(todo(&doc, value)?),
        _ => None,
    };
    let mut edit = doc.edit(now_ms());
    let said = match (key, todo) {
        (SetKey::Title, _) => {
            note::set_title(&mut edit, value)?;
            format!("the title is now “{value}”")
        }
        (SetKey::Meta(key), _) => {
            let value = serde_json::from_str(value).unwrap_or_else(|_text| value.into());
            let value = json::to_value(&value);
            // Report the stored value, since a very large number loses precision.
            let kept = json::from_value(&value);
            note::set_meta(&mut edit, key, value)?;
            format!("{key} is now {kept}")
        }
        (SetKey::TagAdd, _) => {
            note::add_tag(&mut edit, value)?;
            format!("tagged #{value}")
        }
        (SetKey::TagRemove, _) => {
            if !note::remove_tag(&mut edit, value)? {
                bail!("`{name}` has no tag `{value}`");
            }
            format!("no longer tagged #{value}")
        }
        (SetKey::TodoAdd, _) => {
            note::add_todo(&mut edit, value)?;
            format!("to do: {value}")
        }
        (SetKey::TodoDone(done), Some(todo)) => {
            note::set_done(&mut edit, &todo, *done)?;
            format!("{}: {}", if *done { "done" } else { "to do" }, todo.text)
        }
        (SetKey::TodoRemove, Some(todo)) => {
            note::remove_todo(&mut edit, &todo)?;
            format!("removed: {}", todo.text)
        }
        (SetKey::Likes, _) => {
            let by = value.parse().context("likes must be whole numbers")?;
            note::add_likes(&mut edit, by)?;
            format!("{by:+} likes")
        }
        (SetKey::TodoDone(_) | SetKey::TodoRemove | SetKey::Listed, _) => {
            unreachable!("the to-do was looked up above, and the list is no part of a note")
        }
    };
    let delta = edit.commit();
    store.append(name, &delta)?;
    store.commit()?;
    let part = key.part();
    let facts = json!({
        "name": name.as_str(),
        part: json::from_value(&doc.to_value())[part],
    });
    confirm(as_json, &format!("{name}: {said}"), &facts);
    Ok(Outcome::Done)
}

/// Adds a note to the shared note list, or removes it. Removal works without a local copy of the note.
fn set_listed(storage: &Storage, name: &NoteName, value: &str, as_json: bool) -> Result<Outcome> {
    let listed = match value {
        "yes" => true,
        "no" => false,
        _ => bail!("`listed` must be yes or no"),
    };
    let mut store = storage.transaction()?;
    let lease = store.lease()?;
    let notebook = note::notebook();
    let mut list = store.load(&notebook, &lease)?;
    let was_listed = note::listed(&list).contains_key(&name.document);
    if listed && let Some(restoration) = deletion::restore(&store.version(name)?) {
        store.append(name, &restoration)?;
    }
    if listed != was_listed {
        let now = now_ms();
        let mut edit = list.edit(now);
        if listed {
            load_existing(&store, name, None)?;
            note::list(&mut edit, name, now)?;
        } else {
            note::unlist(&mut edit, name)?;
        }
        store.append(&notebook, &edit.commit())?;
    } else if !listed {
        bail!("`{name}` is not on the list; see `driftwood list`");
    }
    store.commit()?;
    let said = if listed { "on" } else { "no longer on" };
    confirm(
        as_json,
        &format!("{name}: {said} the list"),
        &json!({ "name": name.as_str(), "listed": listed }),
    );
    Ok(Outcome::Done)
}

/// Finds a to-do by the number that `show` prints.
fn todo(doc: &Doc, number: &str) -> Result<Todo> {
    let mut todos = note::todos(doc);
    let index = number.parse::<usize>().ok().and_then(|n| n.checked_sub(1));
    match index {
        Some(index) if index < todos.len() => Ok(todos.swap_remove(index)),
        _ => bail!(
            "there is no to-do number {number}; there are {}",
            todos.len()
        ),
    }
}
