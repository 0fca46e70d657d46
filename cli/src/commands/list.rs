//! `driftwood list`: prints the notes and their unsynced changes.

use std::collections::BTreeMap;

use anyhow::Result;
use driftwood_client::DocumentName;
use driftwood_client::storage::{Storage, Transaction};
use driftwood_crdt::VersionVector;
use serde_json::json;
use unicode_width::UnicodeWidthStr as _;

use super::{Outcome, now_ms};
use crate::names::Names;
use crate::note::{self, BODY};
use crate::output::{one_line, stdout};

struct Row {
    name: String,
    document: DocumentName,
    /// Details of the local copy, or `None` if the note has not been downloaded yet.
    here: Option<Here>,
}

struct Here {
    title: String,
    characters: usize,
    changed_ms: Option<u64>,
    /// Changes that no relay has confirmed.
    unsynced: u64,
    /// The error if the note cannot be read.
    damage: Option<String>,
}

pub(super) fn run(storage: &Storage, all: bool, as_json: bool) -> Result<Outcome> {
    let store = storage.transaction()?;
    let notebook = note::notebook();
    let index = Names::load(&store)?;
    let stored = store.documents()?.into_iter();
    let stored: BTreeMap<_, _> = stored.map(|it| (it.name.clone(), it)).collect();
    let mut names: Vec<DocumentName> = index.listed.keys().cloned().collect();
    let unlisted = stored.values().filter(|document| {
        // Always list a damaged document.
        document.name != notebook && (all || document.damaged)
    });
    names.extend(unlisted.map(|document| document.name.clone()));
    names.sort();
    names.dedup();

    let mut rows = Vec::with_capacity(names.len());
    for name in names {
        let document = stored.get(&name);
        let here = document.map(|document| read_local(&store, &name, &document.version));
        rows.push(Row {
            name: index.name(&name).to_owned(),
            document: name,
            here,
        });
    }
    drop(store);
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    if as_json {
        print_json(&rows)?;
    } else {
        print(&rows)?;
    }
    Ok(Outcome::Done)
}

fn read_local(store: &Transaction, name: &DocumentName, version: &VersionVector) -> Here {
    let (title, characters, damage) = match store.read(name) {
        Ok(doc) => (note::title(&doc), doc.text(BODY).len(), None),
        Err(error) => (String::new(), 0, Some(error.to_string())),
    };
    Here {
        title,
        characters,
        changed_ms: store.changed_ms(name),
        unsynced: version.ahead_of(&store.acknowledged(name)),
        damage,
    }
}

fn print(rows: &[Row]) -> Result<()> {
    let mut out = stdout();
    if rows.is_empty() {
        out.line("no notes yet; create one with `driftwood new NAME`")?;
        return Ok(());
    }
    let now = now_ms();
    let mut table = vec![["NAME", "TITLE", "SIZE", "CHANGED", "UNSYNCED"].map(str::to_owned)];
    for Row { name, here, .. } in rows {
        let name = name.clone();
        let cells = match here {
            None => [
                name,
                "(not on this device; sync)".into(),
                String::new(),
                String::new(),
                String::new(),
            ],
            Some(Here {
                damage: Some(damage),
                ..
            }) => [
                name,
                format!("(damaged: {damage})"),
                String::new(),
                String::new(),
                String::new(),
            ],
            Some(here) => [
                name,
                here.title.clone(),
                here.characters.to_string(),
                here.changed_ms
                    .map_or_default(|ms| ago(now.saturating_sub(ms))),
                match here.unsynced {
                    0 => "-".to_owned(),
                    changes => changes.to_string(),
                },
            ],
        };
        table.push(cells.map(|cell| one_line(&cell)));
    }
    let width = |column: usize| {
        let cells = table.iter().map(|row| row[column].width());
        cells.max().unwrap_or(0)
    };
    let widths = [0, 1, 2, 3].map(width);
    for row in &table {
        // Pad by display width. `format!` counts characters, which can be zero or two columns wide.
        let [name, title, size, changed] =
            [0, 1, 2, 3].map(|column| " ".repeat(widths[column] - row[column].width()));
        let line = format!(
            "{}{name}  {}{title}  {size}{}  {}{changed}  {}",
            row[0], row[1], row[2], row[3], row[4]
        );
        out.line(line.trim_end())?;
    }
    Ok(())
}

fn print_json(rows: &[Row]) -> Result<()> {
    let rows: Vec<serde_json::Value> = rows
        .iter()
        .map(
            |Row {
                 name,
                 document,
                 here,
             }| {
                let mut row = match here {
                    None => json!({ "name": name.as_str(), "here": false }),
                    Some(here) => json!({
                        "name": name.as_str(),
                        "here": true,
                        "title": here.title,
                        "characters": here.characters,
                        "changedMs": here.changed_ms,
                        "unsynced": here.unsynced,
                        "damage": here.damage,
                    }),
                };
                if name != document.as_str() {
                    row["document"] = document.as_str().into();
                }
                row
            },
        )
        .collect();
    stdout().pretty_json(&rows.into())?;
    Ok(())
}

/// Formats an age, rounded down to its largest unit.
fn ago(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0..60 => "just now".to_owned(),
        60..3_600 => format!("{} min ago", seconds / 60),
        3_600..86_400 => format!("{} h ago", seconds / 3_600),
        _ => format!("{} d ago", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::ago;

    #[test]
    fn age_is_formatted_in_its_largest_time_unit() {
        let shown = [59_999, 60_000, 7_200_000, 200_000_000].map(ago);
        assert_eq!(shown, ["just now", "1 min ago", "2 h ago", "2 d ago"]);
    }
}
