//! Reads the differences and authors that the relay sends as JSON. `docs/relay/history.md` specifies the format.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use driftwood_crdt::{Dot, Kind, PathStep, ReplicaId, Value, VersionOp};
use driftwood_sync::{Authors, Authorship};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use super::HistoryChange;

#[derive(Deserialize)]
pub(super) struct Diff {
    changes: Vec<Map<String, Json>>,
}

#[derive(Deserialize)]
pub(super) struct Replicas {
    replicas: BTreeMap<String, Vec<(u64, u64, String, bool)>>,
}

fn replica(text: &str) -> Option<ReplicaId> {
    u64::from_str_radix(text, 16).ok().map(ReplicaId::new)
}

fn dot(json: &Json) -> Option<Dot> {
    let (id, seq) = json.as_str()?.split_once(':')?;
    Some(Dot::new(replica(id)?, seq.parse().ok()?))
}

fn index(json: &Json) -> Option<usize> {
    json.as_u64()?.try_into().ok()
}

/// Reads a tagged value. The JSON parser's depth limit bounds the recursion.
fn value(json: &Json) -> Option<Value> {
    let map = |entries: &Map<String, Json>| {
        let entries = entries
            .iter()
            .map(|(key, it)| Some((key.clone(), value(it)?)));
        entries.collect::<Option<_>>().map(Value::Map)
    };
    Some(match json {
        Json::Null => Value::Null,
        Json::Bool(it) => Value::Bool(*it),
        Json::Number(it) => it
            .as_i64()
            .map(Value::Int)
            .or(it.as_f64().map(Value::Float))?,
        Json::String(it) => Value::String(it.clone()),
        Json::Array(all) => Value::List(all.iter().map(value).collect::<Option<_>>()?),
        Json::Object(entries) => match entries.iter().next().map(|(key, it)| (key.as_str(), it)) {
            Some(("$bytes", it)) => Value::Bytes(BASE64_STANDARD.decode(it.as_str()?).ok()?),
            Some(("$int", it)) => Value::Int(it.as_str()?.parse().ok()?),
            Some(("$float", it)) => Value::Float(it.as_str()?.parse().ok()?),
            Some(("$map", it)) => map(it.as_object()?)?,
            _ => map(entries)?,
        },
    })
}

fn op(change: &Map<String, Json>, container: Kind) -> Option<VersionOp> {
    let text = |key: &str| Some(change.get(key)?.as_str()?.to_owned());
    let [value, removed] = ["value", "removed"].map(|key| change.get(key).and_then(value));
    let [start, end] = ["start", "end"].map(|key| change.get(key).and_then(index));
    let [id, parent] = ["id", "parent"].map(|key| change.get(key).and_then(dot));
    Some(match (change.get("kind")?.as_str()?, container) {
        ("set", _) => VersionOp::Set {
            key: text("key")?,
            value: value?,
            removed,
        },
        ("delete", _) => VersionOp::Delete {
            key: text("key")?,
            removed: removed?,
        },
        ("insert", Kind::Tree) => VersionOp::InsertNode {
            id: id?,
            parent,
            start: start?,
        },
        ("remove", Kind::Tree) => VersionOp::RemoveNode {
            id: id?,
            removed: removed?,
        },
        ("insert", _) => VersionOp::Insert {
            start: start?,
            value: value?,
        },
        ("remove", _) => VersionOp::Remove {
            start: start?,
            removed: removed?,
        },
        ("format", _) => VersionOp::Format {
            range: start?..end?,
            name: text("name")?,
            value: value?,
            removed: removed?,
        },
        ("moveFrom", _) => VersionOp::MoveFrom { id: id?, start },
        ("moveTo", _) => VersionOp::MoveTo {
            id: id?,
            parent,
            start: start?,
        },
        ("add", _) => VersionOp::Add {
            value: value?.as_int()?,
        },
        _ => return None,
    })
}

fn change(change: &Map<String, Json>) -> Option<HistoryChange> {
    let name = change.get("container")?.as_str()?;
    let container = Kind::ALL
        .into_iter()
        .find(|it| format!("{it:?}").eq_ignore_ascii_case(name))?;
    let path = change
        .get("path")?
        .as_array()?
        .iter()
        .map(|step| match step {
            Json::String(key) => Some(PathStep::Key(key.clone())),
            Json::Object(tagged) => dot(tagged.get("$node")?).map(PathStep::Node),
            number => index(number).map(PathStep::Index),
        });
    Some(HistoryChange {
        path: path.collect::<Option<_>>()?,
        container,
        op: op(change, container)?,
        user: change.get("user").and_then(Json::as_str).map(Into::into),
        verified: change.get("verified")?.as_bool()?,
        time_ms: change.get("time").and_then(Json::as_u64),
    })
}

impl Diff {
    pub(super) fn into_changes(self) -> Option<Vec<HistoryChange>> {
        self.changes.iter().map(change).collect()
    }
}

impl Replicas {
    pub(super) fn into_authors(self) -> Option<Authors> {
        let replicas = self.replicas.into_iter().map(|(id, ranges)| {
            let ranges = ranges
                .into_iter()
                .map(|(first, last, user, verified)| Authorship {
                    first,
                    last,
                    user: user.into(),
                    verified,
                });
            Some((replica(&id)?, ranges.collect()))
        });
        replicas.collect::<Option<_>>().map(Authors::from_ranges)
    }
}
