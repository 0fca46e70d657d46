//! Checks that a merge reports everything that it changed. A UI redraws only the containers named in the change events,
//! and applies their patches.

use driftwood_crdt::{ChangeKind, Changes, Doc, Kind, Path, TreeRef};

/// Compares the change events of a merge with the document before and after it.
pub(crate) fn check(before: &Doc, after: &Doc, changes: &Changes, paths: &[Path]) {
    for path in paths {
        let (old, new) = (before.at(path), after.at(path));
        let change = changes.of(path);
        match (path.kind(), change) {
            (Kind::Text, Some(ChangeKind::Text(patches))) => {
                let mut text: Vec<u16> = old.as_text().to_string().encode_utf16().collect();
                for patch in patches {
                    let start = patch.at.utf16;
                    let new = patch.inserted.encode_utf16();
                    text.splice(start..start + patch.deleted.utf16, new);
                }
                let text = String::from_utf16(&text).expect("patches split no character");
                assert_eq!(text, new.as_text().to_string(), "patches of a text");
            }
            (Kind::List, Some(ChangeKind::List(patches))) => {
                let mut ids: Vec<_> = old.as_list().ids().into_iter().map(Some).collect();
                for patch in patches {
                    let inserted = std::iter::repeat_n(None, patch.inserted);
                    ids.splice(patch.at..patch.at + patch.deleted, inserted);
                }
                let new = new.as_list().ids();
                assert_eq!(ids.len(), new.len(), "length after the patches of a list");
                let fits = ids
                    .iter()
                    .zip(&new)
                    .all(|(id, new)| id.is_none_or(|id| id == *new));
                assert!(fits, "patches of a list");
            }
            (Kind::Map, change) => {
                let (old, new) = (old.as_map(), new.as_map());
                for key in old.keys().iter().chain(&new.keys()) {
                    let is_told =
                        matches!(change, Some(ChangeKind::Map(keys)) if keys.contains(key));
                    let same = is_told || old.get(key) == new.get(key);
                    assert!(same, "{path}/{key} changed without a change event");
                }
            }
            (_, Some(_)) => {}
            (Kind::List, None) => {
                let (old, new) = (old.as_list().ids(), new.as_list().ids());
                assert_eq!(old, new, "a list changed without a change event");
            }
            (Kind::Tree, None) => {
                let (old, new) = (old.as_tree(), new.as_tree());
                let nodes = old.nodes();
                assert_eq!(nodes, new.nodes(), "a tree changed without a change event");
                let parents = |tree: TreeRef<'_>| -> Vec<_> {
                    nodes.iter().map(|&node| tree.parent(node)).collect()
                };
                assert_eq!(
                    parents(old),
                    parents(new),
                    "a tree changed without a change event"
                );
            }
            (Kind::Text, None) => {
                let (old, new) = (old.as_text().segments(), new.as_text().segments());
                assert_eq!(old, new, "a text changed without a change event");
            }
            (Kind::Set, None) => {
                let (old, new) = (old.as_set().values(), new.as_set().values());
                assert_eq!(old, new, "{path} changed without a change event");
            }
            (Kind::Counter, None) => {
                let (old, new) = (old.as_counter().value(), new.as_counter().value());
                assert_eq!(old, new, "{path} changed without a change event");
            }
        }
    }
}
