//! A document's fields: the selected roots as one JSON object, with the values of the npm package's `toJSON()`.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use driftwood_crdt::Doc;
use driftwood_net::clock::monotonic;
use driftwood_sync::{DocumentName, Rows};
use serde_json::Value as Json;

use crate::rules::Selection;
use crate::util::json::{self, Shape, TextFormat, TreeFormat, ValueFormat};

/// The limit for the fields of a stored row.
pub(super) const BYTES_MAX: usize = 4 << 10;

/// Incomplete fields are wrapped in `{"$omitted":[root, …],"$rest":fields}`. No JSON string can contain the second separator.
const OMITTED: &str = Rows::OMITTED;
const REST: &str = ",\"$rest\":";

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const SHAPE: Shape = Shape {
    texts: TextFormat::Plain,
    trees: TreeFormat::Nodes,
    values: ValueFormat::Tagged,
};

/// Returns the fields, and the roots that were left out to stay within the limit. The largest go first.
pub(super) fn of<'a>(
    doc: &Doc,
    selection: &Selection<'a>,
    bytes_max: usize,
) -> (String, Vec<&'a str>) {
    let (mut members, mut omitted) = (Vec::new(), Vec::new());
    for &root in &selection.0 {
        if let Some(item) = doc.root().item(root) {
            match json::item_within(item, SHAPE, bytes_max) {
                Some(value) => members.push((root, format!("{}:{value}", Json::from(root)))),
                None => omitted.push(root),
            }
        }
    }
    loop {
        let texts: Vec<&str> = members.iter().map(|it| it.1.as_str()).collect();
        let mut fields = format!("{{{}}}", texts.join(","));
        if members.iter().any(|it| it.0.starts_with('$')) {
            fields = format!("{{\"$map\":{fields}}}");
        }
        match (0..members.len()).max_by_key(|&it| members[it].1.len()) {
            Some(largest) if fields.len() > bytes_max => omitted.push(members.remove(largest).0),
            _ if omitted.is_empty() => return (fields, omitted),
            _ => {
                let names = Json::from(&*omitted);
                return (format!("{OMITTED}{names}{REST}{fields}}}"), omitted);
            }
        }
    }
}

/// Returns the JSON of the omitted roots and that of the others, if the fields are incomplete.
pub(crate) fn split_omitted(fields: &str) -> Option<(&str, &str)> {
    let inner = fields.strip_prefix(OMITTED)?.strip_suffix('}')?;
    inner.split_once(REST)
}

/// Warns of omitted roots, at most once a minute.
#[derive(Default)]
pub(super) struct Omissions(Mutex<Option<Duration>>);

impl Omissions {
    pub(super) fn report(&self, name: &DocumentName, roots: &[&str]) {
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !roots.is_empty() && warned.is_none_or(|at| monotonic() >= at + WARNING_INTERVAL) {
            *warned = Some(monotonic());
            tracing::warn!(
                document = name.as_str(),
                ?roots,
                "the document's fields exceed 4 KiB, so its row lacks these roots; name smaller roots in `summary`"
            );
        }
    }
}
