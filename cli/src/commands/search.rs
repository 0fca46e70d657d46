//! `driftwood search`: prints the matching lines of all listed notes.

use anyhow::{Context as _, Result};
use driftwood_client::storage::Storage;
use driftwood_crdt::{Doc, Item};
use regex::RegexBuilder;
use serde_json::json;
use unicode_normalization::UnicodeNormalization as _;

use super::{Outcome, count};
use crate::batch::BATCH_NOTES;
use crate::names::Names;
use crate::note;
use crate::output::{complain, progress_bar, stdout};
use crate::problem::describe;

struct Line {
    field: String,
    /// The line number in a text, counted from 1.
    number: Option<usize>,
    text: String,
}

pub(super) fn run(
    storage: &Storage,
    query: &str,
    is_regex: bool,
    as_json: bool,
) -> Result<Outcome> {
    let query: String = query.nfc().collect();
    let pattern = if is_regex {
        query
    } else {
        regex::escape(&query)
    };
    let pattern = RegexBuilder::new(&pattern)
        .case_insensitive(true)
        .build()
        .context("invalid regular expression")?;
    let mut notes = Vec::from_iter(Names::load(&storage.transaction()?)?.listed);
    notes.sort_by(|a, b| a.1.cmp(&b.1));

    let (mut matches, mut absent) = (Vec::new(), 0);
    let bar = progress_bar(notes.len(), "notes");
    for chunk in notes.chunks(BATCH_NOTES) {
        let transaction = storage.transaction()?;
        let docs = chunk
            .iter()
            .map(|(document, name)| (name, transaction.read(document)))
            .collect::<Vec<_>>();
        drop(transaction);
        for (name, doc) in docs {
            match doc {
                Ok(doc) => {
                    absent += u64::from(doc.version().is_empty());
                    let found = lines(name, &doc)
                        .into_iter()
                        .filter(|line| pattern.is_match(&line.text.nfc().collect::<String>()));
                    matches.extend(found.map(|line| (name, line)));
                }
                Err(error) => complain(describe(&error)),
            }
            bar.inc(1);
        }
    }
    drop(bar);
    if absent > 0 {
        complain(format_args!(
            "warning: {} not on this device; run `driftwood sync`",
            count(absent, "note")
        ));
    }

    let mut out = stdout();
    if as_json {
        let rows = matches.iter().map(|(name, it)| json!({ "name": name, "field": it.field, "line": it.number, "text": it.text }));
        out.pretty_json(&rows.collect())?;
    } else {
        for (name, line) in &matches {
            let place = line
                .number
                .map_or_else(|| line.field.clone(), |number| number.to_string());
            out.line(format_args!("{name}:{place}: {}", line.text))?;
        }
    }
    Ok(if matches.is_empty() {
        Outcome::Failed
    } else {
        Outcome::Done
    })
}

fn lines(name: &str, doc: &Doc) -> Vec<Line> {
    let field = |field: &str, text| Line {
        field: field.to_owned(),
        number: None,
        text,
    };
    let mut lines = vec![field("name", name.to_owned())];
    for (key, item) in doc.map(note::META).entries() {
        if let Item::Value(value) = item {
            lines.push(field(
                &key,
                value.as_str().map_or_else(
                    || driftwood_net::json::from_value(&value).to_string(),
                    str::to_owned,
                ),
            ));
        }
    }
    lines.extend(
        note::tags(doc)
            .iter()
            .map(|tag| field("tag", format!("#{tag}"))),
    );
    lines.extend(
        note::todos(doc)
            .into_iter()
            .map(|todo| field("todo", todo.text)),
    );
    for root in [note::BODY, note::PAGE] {
        for (number, text) in (1..).zip(doc.text(root).to_string().lines()) {
            lines.push(Line {
                number: Some(number),
                ..field(root, text.to_owned())
            });
        }
    }
    lines
}
