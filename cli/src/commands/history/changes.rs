//! Formats the differences between two versions.

use driftwood_client::HistoryChange;
use driftwood_crdt::{Dot, Kind, PathStep, Value, VersionOp};
use driftwood_net::json::from_value;
use serde_json::{Value as Json, json};

fn id(dot: Dot) -> String {
    format!("{}:{}", dot.replica, dot.seq)
}

fn path(change: &HistoryChange) -> Vec<Json> {
    let steps = change.path.iter().map(|step| match step {
        PathStep::Key(key) => json!(key),
        PathStep::Index(index) => json!(index),
        PathStep::Node(node) => json!(id(*node)),
    });
    steps.collect()
}

/// Returns the change in the form of the relay's HTTP route, with text offsets in Unicode scalar values.
pub(super) fn to_json(change: &HistoryChange) -> Json {
    let mut json = match &change.op {
        VersionOp::Set {
            key,
            value,
            removed: None,
        } => json!({ "kind": "set", "key": key, "value": from_value(value) }),
        VersionOp::Set {
            key,
            value,
            removed: Some(old),
        } => {
            json!({ "kind": "set", "key": key, "value": from_value(value), "removed": from_value(old) })
        }
        VersionOp::Delete { key, removed } => {
            json!({ "kind": "delete", "key": key, "removed": from_value(removed) })
        }
        VersionOp::Insert { start, value } => {
            json!({ "kind": "insert", "start": start, "value": from_value(value) })
        }
        VersionOp::Remove { start, removed } => {
            json!({ "kind": "remove", "start": start, "removed": from_value(removed) })
        }
        VersionOp::Format {
            range,
            name,
            value,
            removed,
        } => {
            json!({ "kind": "format", "start": range.start, "end": range.end, "name": name, "value": from_value(value), "removed": from_value(removed) })
        }
        VersionOp::MoveFrom { id: dot, start } => {
            json!({ "kind": "moveFrom", "id": id(*dot), "start": start })
        }
        VersionOp::MoveTo {
            id: dot,
            parent,
            start,
        } => json!({ "kind": "moveTo", "id": id(*dot), "parent": parent.map(id), "start": start }),
        VersionOp::InsertNode {
            id: dot,
            parent,
            start,
        } => json!({ "kind": "insert", "id": id(*dot), "parent": parent.map(id), "start": start }),
        VersionOp::RemoveNode { id: dot, removed } => {
            json!({ "kind": "remove", "id": id(*dot), "removed": from_value(removed) })
        }
        VersionOp::Add { value } => json!({ "kind": "add", "value": value }),
        _ => json!({ "kind": "other" }),
    };
    json["path"] = path(change).into();
    json["container"] = format!("{:?}", change.container).to_lowercase().into();
    json["user"] = json!(change.user);
    json["verified"] = json!(change.verified);
    json["time"] = json!(change.time_ms);
    json
}

/// Describes a change in one line. Returns `None` for one that the next change makes evident.
pub(super) fn describe(change: &HistoryChange) -> Option<String> {
    let steps = path(change)
        .into_iter()
        .map(|it| it.as_str().map_or_else(|| it.to_string(), Into::into));
    let place = steps.collect::<Vec<_>>().join(".");
    let at_key = |key: &str| {
        if place.is_empty() {
            key.to_owned()
        } else {
            format!("{place}.{key}")
        }
    };
    let at = |start: &usize| {
        if change.container == Kind::Set {
            place.clone()
        } else {
            format!("{place} at {start}")
        }
    };
    let show = |value: &Value| from_value(value).to_string();
    Some(match &change.op {
        VersionOp::Set { removed: None, .. } if change.path.is_empty() => return None,
        VersionOp::MoveFrom { .. } => return None,
        VersionOp::Set {
            key,
            value,
            removed,
        } => {
            let was = removed.as_ref().map(|it| format!(" (was {})", show(it)));
            format!(
                "{} = {}{}",
                at_key(key),
                show(value),
                was.unwrap_or_default()
            )
        }
        VersionOp::Delete { key, removed } => {
            format!("{} deleted (was {})", at_key(key), show(removed))
        }
        VersionOp::Insert { start, value } => format!("{} + {}", at(start), show(value)),
        VersionOp::Remove { start, removed } => format!("{} - {}", at(start), show(removed)),
        VersionOp::Format {
            range, name, value, ..
        } => format!(
            "{place} at {range:?} formatted with {name} = {}",
            show(value)
        ),
        VersionOp::MoveTo { start, .. } => format!("{place}: an item moved to {start}"),
        VersionOp::InsertNode { id: dot, .. } => format!("{place} + node {}", id(*dot)),
        VersionOp::RemoveNode { removed, .. } => format!("{place} - node {}", show(removed)),
        VersionOp::Add { value } => format!("{place} {value:+}"),
        _ => format!("{place} changed"),
    })
}
