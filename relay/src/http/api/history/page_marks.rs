//! Keeps the bookkeeping of the page format out of a diff. `docs/internals/page-format.md` lists its marks.

use driftwood_crdt::{PathStep, Value, VersionChange, VersionOp};

/// The fields of a line's descriptor that say how the line is displayed.
const DISPLAYED: [&str; 3] = ["type", "attrs", "in"];

/// These marks only serve merging, or repeat a change of another mark.
const HIDDEN_PREFIXES: [&str; 4] = ["block:copy", "block:deleted:", "block:~", "block:mark:"];

/// Filters the changes of one diff, in order.
#[derive(Default)]
pub(super) struct PageMarks {
    /// The path of the latest text that has turned out to be a page.
    page: Option<Vec<PathStep>>,
}

fn field<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    match value {
        Value::Map(entries) => entries.get(key),
        _ => None,
    }
}

/// Removes the entries of a map whose keys fail a test.
fn retain(value: &mut Value, test: impl Fn(&str) -> bool) {
    if let Value::Map(entries) = value {
        let kept = entries.iter().filter(|it| test(it.0));
        *entries = kept.map(|it| (it.0.clone(), it.1.clone())).collect();
    }
}

/// Wraps a value in a map, unless it stands for no mark.
fn wrap(key: &str, value: &mut Value) {
    if *value != Value::Null {
        let inner = std::mem::replace(value, Value::Null);
        *value = Value::Map([(key.to_owned(), inner)].into_iter().collect());
    }
}

impl PageMarks {
    /// Rewrites a change of formatting in the terms of the editor. Returns `false` if it has no effect there.
    pub(super) fn show(&mut self, change: &mut VersionChange<'_>) -> bool {
        let VersionOp::Format {
            name,
            value,
            removed,
            ..
        } = &mut change.op
        else {
            return true;
        };
        let mut sides = [value, removed];
        if name == "block:start" || HIDDEN_PREFIXES.iter().any(|it| name.starts_with(it)) {
            self.page = Some(change.path.to_vec());
            return false;
        } else if name == "verbatim" {
            // An app may use this name too. A text's marks come sorted by name, so a page has been recognized by now.
            return self.page.as_deref() != Some(change.path);
        } else if name == "block" && sides.iter().any(|it| field(it, "ids").is_some()) {
            self.page = Some(change.path.to_vec());
            for side in &mut sides {
                retain(side, |key| DISPLAYED.contains(&key));
                // A line without a descriptor is a plain paragraph.
                if **side == Value::Null {
                    **side = Value::Map(std::iter::empty().collect());
                }
            }
        } else if let Some(attribute) = name.strip_prefix("block:attr:") {
            for side in sides.iter_mut().filter(|it| ***it != Value::Null) {
                let inner = match &**side {
                    Value::List(items) => items.first().cloned().unwrap_or(Value::Null),
                    other => other.clone(),
                };
                **side = Value::Map([(attribute.to_owned(), inner)].into_iter().collect());
                wrap("attrs", side);
            }
            *name = "embed".into();
        } else if name == "block:content" {
            for side in &mut sides {
                wrap("content", side);
            }
            *name = "embed".into();
        } else {
            for side in sides.iter_mut().filter(|it| field(it, "$merge").is_some()) {
                retain(side, |key| key != "$merge");
            }
        }
        sides[0] != sides[1]
    }
}
