//! Formats changes as text or JSON for `watch`.

use driftwood_client::{Change, Origin};
use driftwood_crdt::{
    ChangeKind, Doc, Item, Kind, MapRef, Path, ReplicaId, TextPatch, Unit, Value,
};
use driftwood_net::json;
use serde_json::json;

use crate::note;

/// The context shown on each side of a text change.
const CONTEXT_CHARS: usize = 12;

/// The maximum number of characters shown of an inserted text.
const INSERTED_CHARS_MAX: usize = 60;

/// The maximum number of patches shown for one text change. Earlier patches are omitted.
const PATCHES_MAX: usize = 8;

/// Formats one line per change in `event`. `doc` must already include those changes.
pub(crate) fn lines(event: &Change, doc: &Doc) -> Vec<String> {
    if event.origin == Origin::Refusal {
        return vec!["a refused edit has left the note".to_owned()];
    }
    let who = who(event);
    let mut lines = Vec::new();
    for (path, change) in event.changes.iter() {
        for what in describe(&path, change, &event.authors, doc) {
            lines.push(format!("{who}  {what}"));
        }
    }
    lines
}

pub(crate) fn to_json(event: &Change, doc: &Doc) -> serde_json::Value {
    let changes = event.changes.iter().map(|(path, change)| {
        let mut entry = json!({ "path": path.to_string(), "kind": kind_name(path.kind()) });
        let detail = match change {
            ChangeKind::Text(patches) => (
                "patches",
                patches
                    .iter()
                    .filter(|patch| !patch.is_of_marks())
                    .map(|patch| json!([patch.at.chars, patch.deleted.chars, patch.inserted]))
                    .collect(),
            ),
            ChangeKind::List(patches) => (
                "patches",
                patches
                    .iter()
                    .map(|patch| json!([patch.at, patch.deleted, patch.inserted]))
                    .collect(),
            ),
            ChangeKind::Map(keys) => {
                let map = doc.at(&path).as_map();
                let now = keys.iter().map(|key| {
                    let value = match map.get(key) {
                        Some(Item::Value(value)) => json::from_value(&value),
                        Some(Item::Container(kind)) => json!({ "container": kind_name(kind) }),
                        None => serde_json::Value::Null,
                    };
                    (key.clone(), value)
                });
                ("keys", now.collect())
            }
            ChangeKind::Tree(nodes) => {
                let tree = doc.at(&path).as_tree();
                let now = nodes.iter().map(|&node| {
                    let id = format!("{}:{}", node.replica, node.seq);
                    (id, json!({ "there": tree.has(node) }))
                });
                ("nodes", now.collect())
            }
            ChangeKind::Set | ChangeKind::Counter => {
                ("value", json::from_value(&doc.at(&path).to_value()))
            }
        };
        entry[detail.0] = detail.1;
        entry
    });
    let changes: Vec<serde_json::Value> = changes.collect();
    let by: Vec<String> = event.authors.iter().map(ToString::to_string).collect();
    let mut json = json!({
        "document": event.document.as_str(),
        "by": by,
        "here": event.origin != Origin::Relay,
        "changes": changes,
    });
    if event.origin == Origin::Refusal {
        json["reset"] = true.into();
    }
    json
}

/// Formats the authors' abbreviated replica IDs.
fn who(event: &Change) -> String {
    let ids: Vec<String> = event
        .authors
        .iter()
        .map(|replica| replica.to_string()[..8].to_owned())
        .collect();
    let here = if event.origin == Origin::Relay {
        ""
    } else {
        " (here)"
    };
    format!("{}{here}", ids.join(","))
}

fn describe(path: &Path, change: &ChangeKind, by: &[ReplicaId], doc: &Doc) -> Vec<String> {
    match change {
        ChangeKind::Text(patches) if patches.iter().all(TextPatch::is_of_marks) => {
            vec![format!("{path}: formatting changed")]
        }
        ChangeKind::Text(patches) => describe_text(path, patches, doc),
        ChangeKind::List(patches) => {
            let (deleted, inserted) = patches.iter().fold((0, 0), |(deleted, inserted), patch| {
                (deleted + patch.deleted, inserted + patch.inserted)
            });
            match (deleted, inserted) {
                (0, 0) => Vec::new(),
                (0, new) => vec![format!("{path}: {new} added")],
                (gone, 0) => vec![format!("{path}: {gone} removed")],
                (gone, new) => vec![format!("{path}: {new} added, {gone} removed")],
            }
        }
        ChangeKind::Map(keys) => {
            let map = doc.at(path).as_map();
            let name = place(path, doc);
            let line = |key: &String| match map.get(key) {
                Some(Item::Value(value)) => {
                    format!("{name}.{key}{}", describe_value(map, key, &value, by))
                }
                Some(Item::Container(kind)) => format!("{name}.{key} is a {}", kind_name(kind)),
                None => format!("{name}.{key} deleted"),
            };
            let is_shown = |key: &&String| {
                name != note::FILE || !(*key == note::SAVE || key.starts_with(note::MISSING))
            };
            keys.iter().filter(is_shown).map(line).collect()
        }
        ChangeKind::Tree(nodes) => {
            let tree = doc.at(path).as_tree();
            let there = nodes.iter().filter(|&&node| tree.has(node)).count();
            match (there, nodes.len() - there) {
                (new, 0) => vec![format!("{path}: {new} new or moved")],
                (0, gone) => vec![format!("{path}: {gone} removed")],
                (new, gone) => vec![format!("{path}: {new} new or moved, {gone} removed")],
            }
        }
        ChangeKind::Set | ChangeKind::Counter => {
            vec![format!("{path} = {}", plain(&doc.at(path).to_value()))]
        }
    }
}

/// Describes a write to a map key by the replicas `by`. The key's current value, `shown`, may come from another replica's
/// concurrent or later write.
fn describe_value(map: MapRef<'_>, key: &str, shown: &Value, by: &[ReplicaId]) -> String {
    let written = map.conflicts(key);
    let last = written.iter().max_by_key(|it| (it.stamp, it.dot));
    let shown = plain(shown);
    if last.is_none_or(|it| by.contains(&it.dot.replica)) {
        return format!(" = {shown}");
    }
    match written.iter().find(|it| by.contains(&it.dot.replica)) {
        Some(theirs) => format!(
            " = {}, concurrent with {shown}, which is shown",
            plain(&theirs.value)
        ),
        None => format!(" changed, and is now {shown}"),
    }
}

/// Formats a container's path, with list elements by index.
fn place(path: &Path, doc: &Doc) -> String {
    let [list, element] = path.segments() else {
        return path.to_string();
    };
    let (driftwood_crdt::Key::Name(name), driftwood_crdt::Key::Element(dot)) =
        (&list.key, &element.key)
    else {
        return path.to_string();
    };
    match doc.list(name).index_of(*dot) {
        Some(index) => format!("{name}[{}]", index + 1),
        None => format!("{name}[gone]"),
    }
}

fn describe_text(path: &Path, patches: &[TextPatch], doc: &Doc) -> Vec<String> {
    let text = doc.at(path).as_text();
    let mut lines = Vec::new();
    let left_out = patches.len().saturating_sub(PATCHES_MAX);
    if left_out > 0 {
        lines.push(format!("{path}: {left_out} more edits, then"));
    }
    for (index, patch) in patches.iter().enumerate().skip(left_out) {
        if patch.is_of_marks() {
            lines.push(format!("{path}: formatting changed"));
            continue;
        }
        let inserted = patch.inserted.chars().count();
        let start = place_now(patch.at.chars, &patches[index + 1..]).min(text.len());
        let end = (start + inserted).min(text.len());
        let slice = |from: usize, to: usize| text.slice(Unit::Chars, from..to).unwrap_or_default();
        let before = slice(start.saturating_sub(CONTEXT_CHARS), start);
        let after = slice(end, (end + CONTEXT_CHARS).min(text.len()));
        let deleted = match patch.deleted.chars {
            0 => String::new(),
            chars => format!("[-{chars}-]"),
        };
        let inserted = match inserted {
            0 => String::new(),
            1..=INSERTED_CHARS_MAX => format!("{{+{}+}}", patch.inserted),
            _ => {
                let head: String = patch.inserted.chars().take(INSERTED_CHARS_MAX).collect();
                format!("{{+{head}…+}}")
            }
        };
        let around = format!("…{before}{deleted}{inserted}{after}…");
        lines.push(format!("{path} {}: {around}", patch.at.chars));
    }
    lines
}

/// Returns the position of `offset` after the `later` patches have been applied.
fn place_now(offset: usize, later: &[TextPatch]) -> usize {
    later.iter().fold(offset, |offset, patch| {
        if patch.at.chars >= offset {
            return offset;
        }
        let inserted = patch.inserted.chars().count();
        (offset + inserted)
            .saturating_sub(patch.deleted.chars)
            .max(patch.at.chars)
    })
}

fn plain(value: &Value) -> String {
    json::from_value(value).to_string()
}

fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Map => "map",
        Kind::List => "list",
        Kind::Text => "text",
        Kind::Set => "set",
        Kind::Counter => "counter",
        Kind::Tree => "tree",
    }
}

#[cfg(test)]
mod tests {
    use driftwood_client::DocumentName;
    use driftwood_crdt::Delta;

    use super::*;

    const WRITER: ReplicaId = ReplicaId::new(0xabcd_ef01_2345_6789);

    /// Merges a delta and returns its description.
    fn merge_and_describe(doc: &mut Doc, delta: &Delta) -> Vec<String> {
        let event = Change {
            document: DocumentName::new("trip").expect("a name"),
            authors: vec![WRITER],
            changes: doc.merge(delta).expect("follows"),
            origin: Origin::Relay,
        };
        lines(&event, doc)
    }

    #[test]
    fn text_change_is_shown_with_context() {
        let (mut writer, mut reader) = (Doc::new(WRITER), Doc::new(ReplicaId::new(2)));
        let mut edit = writer.edit(1);
        edit.text("body")
            .insert(0, "one two three\n")
            .expect("fits");
        assert_eq!(
            merge_and_describe(&mut reader, &edit.commit()),
            ["abcdef01  body 0: …{+one two three\n+}…"]
        );
        let mut edit = writer.edit(2);
        edit.text("body").replace(4..7, "2").expect("fits");
        edit.text("body").insert(0, "🧭 ").expect("fits");
        let mut found = merge_and_describe(&mut reader, &edit.commit());
        found.sort();
        assert_eq!(found.len(), 3, "{found:?}");
        assert!(
            found
                .iter()
                .any(|line| line.ends_with("…{+🧭 +}one 2 three\n…")),
            "{found:?}"
        );
        assert!(found.iter().any(|line| line.contains("[-3-]")), "{found:?}");
    }

    #[test]
    fn change_description_does_not_attribute_a_value_to_the_wrong_replica() {
        let mut reader = Doc::new(ReplicaId::new(9));
        let title = |replica, now, title| {
            let mut doc = Doc::new(ReplicaId::new(replica));
            let mut edit = doc.edit(now);
            crate::note::set_title(&mut edit, title).expect("fits");
            edit.commit()
        };
        reader.merge(&title(8, 2_000, "Skye")).expect("follows");
        let mut event = Change {
            document: DocumentName::new("trip").expect("a name"),
            authors: vec![ReplicaId::new(7)],
            changes: reader.merge(&title(7, 1_000, "Harris")).expect("follows"),
            origin: Origin::Relay,
        };
        let told = |event: &Change, doc: &Doc| lines(event, doc).join("\n");
        assert_eq!(
            told(&event, &reader),
            "00000000  meta.title = \"Harris\", concurrent with \"Skye\", which is shown"
        );
        // Overwrite the title, so that the event's value is outdated by the time it is described.
        let mut edit = reader.edit(3_000);
        crate::note::set_title(&mut edit, "Mull").expect("fits");
        edit.commit();
        assert_eq!(
            told(&event, &reader),
            "00000000  meta.title changed, and is now \"Mull\""
        );
        event.authors = vec![ReplicaId::new(9)];
        assert_eq!(told(&event, &reader), "00000000  meta.title = \"Mull\"");
    }

    #[test]
    fn formatting_and_tree_changes_are_summarised() {
        let (mut writer, mut reader) = (Doc::new(WRITER), Doc::new(ReplicaId::new(2)));
        let mut edit = writer.edit(1);
        let root = edit.tree("outline").create(None, 0).expect("fits");
        let leaf = edit.tree("outline").create(Some(root), 0).expect("fits");
        edit.text("body").insert(0, "bold").expect("fits");
        let first = merge_and_describe(&mut reader, &edit.commit()).join("\n");
        assert!(first.contains("outline: 2 new or moved"), "{first}");

        let mut edit = writer.edit(2);
        edit.tree("outline").delete(leaf).expect("is there");
        let (unit, expand) = (Unit::Chars, driftwood_crdt::Expand::After);
        edit.text("body")
            .mark(unit, 0..4, "bold", true, expand)
            .expect("fits");
        let mut second = merge_and_describe(&mut reader, &edit.commit());
        second.sort();
        assert_eq!(
            second,
            [
                "abcdef01  body: formatting changed",
                "abcdef01  outline: 1 removed"
            ]
        );
    }

    #[test]
    fn changes_to_title_tags_todos_and_likes_are_described() {
        let (mut writer, mut reader) = (Doc::new(WRITER), Doc::new(ReplicaId::new(2)));
        let mut edit = writer.edit(1);
        crate::note::set_title(&mut edit, "Trip").expect("fits");
        crate::note::add_tag(&mut edit, "sea").expect("fits");
        crate::note::add_todo(&mut edit, "boots").expect("fits");
        crate::note::add_likes(&mut edit, 2).expect("fits");
        let told = merge_and_describe(&mut reader, &edit.commit()).join("\n");
        for part in [
            "meta.title = \"Trip\"",
            "tags = [\"sea\"]",
            "likes = 2",
            "todos: 1 added",
            "todos[1].text = \"boots\"",
        ] {
            assert!(told.contains(part), "{part} in {told}");
        }
    }
}
