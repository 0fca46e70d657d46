//! The JSON of versions, differences and authors.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;

use driftwood_crdt::{
    Comparison, Doc, Dot, ItemRef, Kind, PathStep, TextRef, TimelineVersion, Unit,
};
use driftwood_crdt::{VersionChange, VersionOp};
use driftwood_net::connection::Charge;
use driftwood_sync::{AuthoredRange, Authors};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::{Value as Json, json};

use super::page_marks::PageMarks;
use super::{Problem, Rejection};
use crate::util::json::Tagged;

const DIFF_BYTES_MAX: usize = 64 << 20;

pub(super) fn line(json: &Json) -> Vec<u8> {
    format!("{json}\n").into_bytes()
}

pub(super) fn version(version: &TimelineVersion, authors: &Authors) -> Json {
    let parts: Vec<_> = version
        .changes()
        .iter()
        .flat_map(|&run| authors.split(run))
        .collect();
    let users: BTreeSet<&str> = parts
        .iter()
        .filter_map(|(_, it)| Some(&*it.as_ref()?.user))
        .collect();
    let verified = parts.iter().all(|(_, it)| it.is_some_and(|it| it.verified));
    let mut json = json!({ "id": format!("{:016x}", version.id), "time": version.time_ms, "users": users, "verified": verified });
    if let Some(label) = &version.label {
        json["label"] = json!(label);
    }
    json
}

pub(super) fn authors(authors: &Authors) -> Vec<u8> {
    let replicas = authors.replicas().iter().map(|(replica, ranges)| {
        let ranges = ranges
            .iter()
            .map(|it| json!([it.first, it.last, *it.user, it.verified]));
        (replica.to_string(), ranges.collect())
    });
    line(&json!({ "replicas": Json::Object(replicas.collect()) }))
}

pub(super) fn ranges(ranges: &[AuthoredRange]) -> Vec<u8> {
    #[derive(Serialize)]
    struct Range<'a> {
        start: usize,
        end: usize,
        #[serde(skip_serializing_if = "Option::is_none")]
        user: Option<&'a str>,
        verified: bool,
        time: u64,
    }
    let ranges = ranges.iter().map(|it| Range {
        start: it.range.start,
        end: it.range.end,
        user: it.user.as_deref(),
        verified: it.verified,
        time: it.time_ms,
    });
    let ranges =
        serde_json::to_string(&ranges.collect::<Vec<_>>()).expect("numbers and strings serialize");
    format!("{{\"ranges\":{ranges}}}\n").into_bytes()
}

/// Finds the text at a path of map keys, list indexes and tree node IDs.
pub(super) fn text_at<'a>(doc: &'a Doc, path: &str) -> Result<TextRef<'a>, Problem> {
    let steps: Vec<Json> = serde_json::from_str(path)
        .map_err(|_| Problem::Bad("`path` must be a JSON array, such as [\"body\"]".into()))?;
    let root = ItemRef::Container(doc.root().into(), Kind::Map);
    let found = steps
        .iter()
        .try_fold(root, |item, step| match (item, step) {
            (ItemRef::Container(node, Kind::Map), Json::String(key)) => node.as_map().item(key),
            (ItemRef::Container(node, Kind::List), index) => {
                node.as_list().item(index.as_u64()?.try_into().ok()?)
            }
            (ItemRef::Container(node, Kind::Tree), Json::String(id)) => {
                let id = node
                    .as_tree()
                    .nodes()
                    .into_iter()
                    .find(|&it| node_id(it) == *id)?;
                Some(ItemRef::Container(
                    node.as_tree().data(id).into(),
                    Kind::Map,
                ))
            }
            _ => None,
        });
    match found {
        Some(ItemRef::Container(node, Kind::Text)) => Ok(node.as_text()),
        _ => Err(Problem::Bad("the document has no text at `path`".into())),
    }
}

/// Formats the ID of a list element or tree node as the npm package does.
fn node_id(dot: Dot) -> String {
    format!("{}:{}", dot.replica, dot.seq)
}

/// Whether to tag the values that JSON cannot hold, and the tree nodes in paths.
#[derive(Clone, Copy)]
pub(super) struct Tags {
    pub(super) values: bool,
    pub(super) paths: bool,
}

struct AuthoredJson<'a> {
    change: VersionChange<'a>,
    authors: &'a Authors,
    tags: Tags,
}

impl Serialize for AuthoredJson<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let VersionChange {
            path,
            container,
            op,
            author,
            ..
        } = &self.change;
        let place = |id: &Dot, parent: &Option<Dot>, start: &usize| match container {
            Kind::Tree => {
                json!({ "id": node_id(*id), "parent": parent.map(node_id), "start": start })
            }
            _ => json!({ "id": node_id(*id), "start": start }),
        };
        let (kind, fields, value, removed) = match op {
            VersionOp::Set {
                key,
                value,
                removed,
            } => ("set", json!({ "key": key }), Some(value), removed.as_ref()),
            VersionOp::Delete { key, removed } => {
                ("delete", json!({ "key": key }), None, Some(removed))
            }
            VersionOp::Insert { start, value } => {
                ("insert", json!({ "start": start }), Some(value), None)
            }
            VersionOp::Remove { start, removed } => {
                ("remove", json!({ "start": start }), None, Some(removed))
            }
            VersionOp::Format {
                range,
                name,
                value,
                removed,
            } => (
                "format",
                json!({ "start": range.start, "end": range.end, "name": name }),
                Some(value),
                Some(removed),
            ),
            VersionOp::MoveFrom {
                id,
                start: Some(start),
            } => ("moveFrom", place(id, &None, start), None, None),
            VersionOp::MoveFrom { id, .. } => {
                ("moveFrom", json!({ "id": node_id(*id) }), None, None)
            }
            VersionOp::MoveTo { id, parent, start } => {
                ("moveTo", place(id, parent, start), None, None)
            }
            VersionOp::InsertNode { id, parent, start } => {
                ("insert", place(id, parent, start), None, None)
            }
            VersionOp::RemoveNode { id, removed } => {
                ("remove", json!({ "id": node_id(*id) }), None, Some(removed))
            }
            VersionOp::Add { value } => ("add", json!({ "value": value }), None, None),
            _ => return Err(serde::ser::Error::custom("unknown kind of difference")),
        };
        let path = path.iter().map(|step| match step {
            PathStep::Key(key) => json!(key),
            PathStep::Index(index) => json!(index),
            PathStep::Node(node) if self.tags.paths => json!({ "$node": node_id(*node) }),
            PathStep::Node(node) => json!(node_id(*node)),
        });
        let mut map = out.serialize_map(None)?;
        map.serialize_entry("path", &path.collect::<Json>())?;
        map.serialize_entry("container", &format!("{container:?}").to_lowercase())?;
        map.serialize_entry("kind", kind)?;
        for (key, field) in fields.as_object().into_iter().flatten() {
            map.serialize_entry(key, field)?;
        }
        for (key, value) in [("value", value), ("removed", removed)] {
            if let Some(value) = value {
                map.serialize_entry(key, &Tagged(value, self.tags.values))?;
            }
        }
        let known = author.and_then(|it| self.authors.of(it.dot));
        if let Some(known) = known {
            map.serialize_entry("user", &*known.user)?;
        }
        map.serialize_entry("verified", &known.is_some_and(|it| it.verified))?;
        if let Some(author) = author {
            map.serialize_entry("time", &author.minute.millis())?;
        }
        map.end()
    }
}

/// A buffer that counts towards the caller's memory limit as it grows.
struct ChargedBuffer<'a> {
    text: Vec<u8>,
    charge: &'a mut Charge,
    bytes_max: usize,
    refusal: Option<Rejection>,
}

impl io::Write for ChargedBuffer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.text.len() + bytes.len();
        if len > self.bytes_max {
            self.refusal = Some(Rejection::DiffTooLarge(self.bytes_max));
        } else if len as u64 > self.charge.bytes() {
            let resized = self
                .charge
                .resize((len + len / 4).min(self.bytes_max) as u64);
            self.refusal = resized.err().map(|it| Problem::from(it).into());
        }
        if self.refusal.is_some() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.text.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn diff(
    comparison: &Comparison,
    authors: &Authors,
    (unit, tags): (Unit, Tags),
    (charge, bytes_max): (&mut Charge, usize),
) -> Result<Vec<u8>, Rejection> {
    let mut out = ChargedBuffer {
        text: b"{\"changes\":[".to_vec(),
        charge,
        bytes_max: bytes_max.min(DIFF_BYTES_MAX),
        refusal: None,
    };
    let (mut separator, mut marks) = (None, PageMarks::default());
    let flow = comparison.for_each(unit, &mut |mut change| {
        if !marks.show(&mut change) {
            return ControlFlow::Continue(());
        }
        out.text.extend(separator.replace(b','));
        match serde_json::to_writer(
            &mut out,
            &AuthoredJson {
                change,
                authors,
                tags,
            },
        ) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    });
    if flow.is_break() {
        return Err(out.refusal.unwrap_or(Problem::Busy.into()));
    }
    out.text.extend_from_slice(b"]}\n");
    Ok(out.text)
}
