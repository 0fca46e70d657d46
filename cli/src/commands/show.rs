//! `driftwood show`: prints a note.

use anyhow::Result;
use driftwood_client::storage::Storage;
use driftwood_crdt::{Doc, Item, Kind, MapRef, TextRef, Value};
use driftwood_net::json;

use super::{Outcome, load_existing};
use crate::names::NoteName;
use crate::note::{self, BODY, notebook};
use crate::output::{one_line, stdout};

pub(super) fn run(
    storage: &Storage,
    name: &NoteName,
    body: bool,
    as_json: bool,
) -> Result<Outcome> {
    let doc = load_existing(&storage.transaction()?, name, None)?;
    print(name, &doc, body, as_json)
}

pub(super) fn print(name: &NoteName, doc: &Doc, body: bool, as_json: bool) -> Result<Outcome> {
    let mut out = stdout();
    if body {
        out.text(&doc.text(BODY).to_string())?;
    } else if as_json || name.document == notebook() {
        out.pretty_json(&json::from_value(&doc.to_value()))?;
    } else {
        out.text(&page(name.as_str(), doc))?;
    }
    Ok(Outcome::Done)
}

/// Formats a note for the terminal.
pub(super) fn page(name: &str, doc: &Doc) -> String {
    let title = note::title(doc);
    let mut lines = vec![if title.is_empty() {
        name.to_string()
    } else {
        title
    }];
    let others = note::other_titles(doc);
    if !others.is_empty() {
        lines.push(format!("  (concurrent titles: {})", others.join(", ")));
    }
    let tags: Vec<String> = note::tags(doc)
        .iter()
        .map(|tag| format!("#{tag}"))
        .collect();
    let mut facts = vec![format!("[{name}]")];
    facts.extend((!tags.is_empty()).then(|| tags.join(" ")));
    facts.extend(match note::likes(doc) {
        0 => None,
        number => Some(format!("♥ {number}")),
    });
    lines.push(facts.join("  "));
    let todos = note::todos(doc);
    if !todos.is_empty() {
        lines.push(String::new());
    }
    for (number, todo) in (1..).zip(&todos) {
        let mark = if todo.done { 'x' } else { ' ' };
        lines.push(format!("{number:>3}. [{mark}] {}", todo.text));
    }
    for (name, item) in doc.root().entries() {
        if item == Item::Container(Kind::Tree) {
            lines.extend([String::new(), format!("{name}:")]);
            lines.extend(outline(doc, &name));
        }
    }
    // Keep each of these entries on one line. Only the body may contain line breaks.
    let mut lines: Vec<String> = lines.iter().map(|line| one_line(line)).collect();
    let body = readable(doc.text(BODY)) + &readable(doc.text(note::PAGE));
    if !body.is_empty() {
        lines.push(String::new());
        lines.push(body.strip_suffix('\n').unwrap_or(&body).to_owned());
    }
    lines.join("\n") + "\n"
}

/// Formats a tree with one indented line per node.
fn outline(doc: &Doc, name: &str) -> Vec<String> {
    let tree = doc.tree(name);
    let mut lines = Vec::new();
    let mut open: Vec<_> = tree.children(None).iter().rev().map(|&n| (n, 1)).collect();
    while let Some((node, depth)) = open.pop() {
        lines.push("  ".repeat(depth) + "- " + &label(tree.data(node)));
        let children = tree.children(Some(node)).iter().rev();
        open.extend(children.map(|&child| (child, depth + 1)));
    }
    lines
}

/// Returns a tree node's name, or else its data as JSON.
fn label(data: MapRef<'_>) -> String {
    let named = ["title", "name", "text"].into_iter().find_map(|key| {
        let name = match data.get(key)? {
            Item::Value(Value::String(name)) => name,
            Item::Container(Kind::Text) => readable(data.text_at(key)),
            _ => return None,
        };
        Some(name)
    });
    named.unwrap_or_else(|| json::from_value(&data.to_value()).to_string())
}

/// Formats rich text as plain text, with placeholders such as `[image]` for embeds.
fn readable(text: TextRef<'_>) -> String {
    let parts = text.segments().into_iter().map(|part| match part.embed {
        None => part.text,
        Some(Value::Map(embed)) if !embed.is_empty() => {
            let names: Vec<String> = embed.iter().map(|(name, _)| name.clone()).collect();
            format!("[{}]", names.join(", "))
        }
        Some(other) => format!("[{}]", json::from_value(&other)),
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::{ReplicaId, Unit};

    use super::*;

    #[test]
    fn output_includes_tree_nodes_and_embed_placeholders() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(1);
        let mut tree = edit.tree("outline");
        let root = tree.create(None, 0).expect("fits");
        let leaf = tree.create(Some(root), 0).expect("fits");
        tree.data(root).set("title", "Trip").expect("fits");
        tree.data(leaf).set("done", false).expect("fits");
        edit.text(BODY).insert(0, "see \n").expect("fits");
        let image = Value::Map([("image".to_owned(), "x".into())].into_iter().collect());
        edit.text(BODY).embed(Unit::Chars, 4, image).expect("fits");
        edit.commit();
        assert_eq!(
            page("trip", &doc),
            "trip\n[trip]\n\noutline:\n  - Trip\n    - {\"done\":false}\n\nsee [image]\n"
        );
    }
}
