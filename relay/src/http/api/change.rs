//! The JSON operations of a write request, and how they are applied to a document.

use driftwood_crdt::serde::{AssignError, Partial};
use driftwood_crdt::{
    Doc, EditError, Item, Kind, ListEdit, MapEdit, NodeEdit, Path, Side, TextEdit, Unit, limits,
};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::util::json;

/// The body of a request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Changes {
    changes: Vec<Change>,
    /// [`super::base::of_request`] reads it.
    #[serde(default, rename = "base")]
    _base: serde::de::IgnoredAny,
}

/// The unit of a text's offsets and lengths.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Offsets {
    /// UTF-16 code units.
    Utf16,
    /// Unicode scalar values.
    Chars,
}

/// The remedy for a request without a unit whose result depends on one.
pub(super) const AMBIGUOUS_OFFSETS: &str = "the offsets are ambiguous, because the text has characters such as emoji; \
    set `unit` to `utf16` (as JavaScript counts) or `chars` (Unicode scalar values, as Python counts)";

/// One operation.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
enum Change {
    /// Sets a key of a map to a plain value.
    Set {
        at: ContainerPath,
        key: String,
        value: Json,
    },
    /// Deletes a key of a map.
    Delete { at: ContainerPath, key: String },
    /// Splices a text.
    Text {
        at: ContainerPath,
        index: usize,
        #[serde(default)]
        delete: usize,
        #[serde(default)]
        insert: String,
        /// It may be left out if both units give the same range.
        unit: Option<Offsets>,
    },
    /// Splices a list.
    List {
        at: ContainerPath,
        index: usize,
        #[serde(default)]
        delete: usize,
        #[serde(default)]
        insert: Vec<Json>,
    },
    /// Adds a value to a set.
    Add { at: ContainerPath, value: Json },
    /// Removes a value from a set.
    Remove { at: ContainerPath, value: Json },
    /// Adds to a counter.
    Count { at: ContainerPath, by: i64 },
    /// Merges `value` into a container, writing only the differences. Omitted keys stay.
    Assign {
        at: ContainerPath,
        kind: KindName,
        value: Json,
    },
    /// Makes a container equal to `value`, writing only the differences.
    Replace {
        at: ContainerPath,
        kind: KindName,
        value: Json,
    },
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum KindName {
    Map,
    List,
    Text,
    Set,
    Counter,
}

/// A root name, followed by map keys and list indexes.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Vec<PathSegment>")]
struct ContainerPath {
    root: String,
    steps: Vec<PathSegment>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a key (text) or an index (whole number)")]
enum PathSegment {
    Key(String),
    Index(usize),
}

/// The change that failed, and its error. The whole request is then refused.
#[derive(Debug, thiserror::Error)]
#[error("change {number}: {error}")]
pub(super) struct Refused {
    /// The zero-based index of the change.
    pub(super) number: usize,
    #[source]
    error: AssignError,
}

impl TryFrom<Vec<PathSegment>> for ContainerPath {
    type Error = &'static str;

    fn try_from(steps: Vec<PathSegment>) -> Result<Self, Self::Error> {
        if steps.len() > limits::DEPTH_MAX {
            return Err("`at` exceeds the maximum container depth");
        }
        let mut steps = steps.into_iter();
        match steps.next() {
            Some(PathSegment::Key(root)) => Ok(Self {
                root,
                steps: steps.collect(),
            }),
            _ => Err("`at` must start with the name of a root container"),
        }
    }
}

impl Changes {
    /// Applies all changes and returns one delta, which is empty if nothing changed. After an error the document is unchanged.
    ///
    /// # Errors
    /// The first change that the document refuses.
    pub(super) fn apply(
        self,
        doc: &mut Doc,
        now_ms: u64,
    ) -> Result<driftwood_crdt::Delta, Refused> {
        // Each change reads the document before it writes, which one edit cannot do.
        doc.open_savepoint();
        for (number, change) in self.changes.into_iter().enumerate() {
            if let Err(error) = change.apply(&mut Target { doc, now_ms }) {
                doc.roll_back();
                return Err(Refused { number, error });
            }
        }
        doc.release_savepoint();
        Ok(doc.edit(now_ms).commit())
    }
}

struct Target<'d> {
    doc: &'d mut Doc,
    now_ms: u64,
}

impl Change {
    fn apply(self, target: &mut Target<'_>) -> Result<(), AssignError> {
        match self {
            Self::Set { at, key, value } => at.find(target, Kind::Map, &mut |node| {
                Ok(MapEdit::from(node).set(&key, json::to_value(&value))?)
            }),
            Self::Delete { at, key } => at.find(target, Kind::Map, &mut |node| {
                Ok(MapEdit::from(node).delete(&key).map(drop)?)
            }),
            Self::Text {
                at,
                index,
                delete,
                insert,
                unit,
            } => {
                let end = index.saturating_add(delete);
                if unit.is_none() && at.is_ambiguous(target.doc, end) {
                    let (path, message) = (at.describe(at.steps.len()), AMBIGUOUS_OFFSETS.into());
                    return Err(AssignError::Unsupported { path, message });
                }
                at.find(target, Kind::Text, &mut |node| {
                    let mut text = TextEdit::from(node);
                    Ok(match unit {
                        Some(Offsets::Utf16) => text.replace_utf16(index..end, &insert),
                        Some(Offsets::Chars) | None => text.replace(index..end, &insert),
                    }?)
                })
            }
            Self::List {
                at,
                index,
                delete,
                insert,
            } => at.find(target, Kind::List, &mut |node| {
                let mut list = ListEdit::from(node);
                list.delete(index..index.saturating_add(delete))?;
                for (index, value) in (index..).zip(&insert) {
                    list.insert(index, json::to_value(value))?;
                }
                Ok(())
            }),
            Self::Add { at, value } => at.find(target, Kind::Set, &mut |node| {
                Ok(driftwood_crdt::SetEdit::from(node).add(json::to_value(&value))?)
            }),
            Self::Remove { at, value } => at.find(target, Kind::Set, &mut |node| {
                let mut set = driftwood_crdt::SetEdit::from(node);
                Ok(set.delete(&json::to_value(&value)).map(drop)?)
            }),
            Self::Count { at, by } => at.find(target, Kind::Counter, &mut |node| {
                Ok(driftwood_crdt::CounterEdit::from(node).add(by)?)
            }),
            Self::Assign { at, kind, value } => at.find(target, kind.into(), &mut |mut node| {
                node.assign(&Partial(&value))
            }),
            Self::Replace { at, kind, value } => {
                at.find(target, kind.into(), &mut |mut node| node.replace(&value))
            }
        }
    }
}

type Then<'t> = &'t mut dyn FnMut(NodeEdit<'_>) -> Result<(), AssignError>;

impl ContainerPath {
    /// Calls `then` with the container of kind `kind` at this path. A key segment implies that its parent is a map, and
    /// an index segment a list.
    fn find(&self, target: &mut Target<'_>, kind: Kind, then: Then<'_>) -> Result<(), AssignError> {
        self.check(target.doc, kind)?;
        // The edit is not committed here. Its changes stay pending until `Changes::apply` commits them all.
        let mut edit = target.doc.edit(target.now_ms);
        let first = Path::root(&self.root, kind_before(&self.steps, kind));
        within(edit.at(&first), &self.steps, kind, then)
    }

    /// Whether the two units differ at an offset of the text at this path. O(log n).
    fn is_ambiguous(&self, doc: &Doc, offset: usize) -> bool {
        let mut node = doc.at(&Path::root(
            &self.root,
            kind_before(&self.steps, Kind::Text),
        ));
        for (gone, step) in self.steps.iter().enumerate() {
            let kind = kind_before(&self.steps[gone + 1..], Kind::Text);
            node = match step {
                PathSegment::Key(key) => node.as_map().child(key, kind),
                PathSegment::Index(at) => node.as_list().child(*at, kind),
            };
        }
        let text = node.as_text();
        let cursor = text.cursor(Unit::Chars, offset.min(text.len()), Side::Left);
        cursor.is_ok_and(|cursor| {
            let before = text.resolve(&cursor);
            before.chars != before.utf16
        })
    }

    /// Writes the first `steps` segments for an error message.
    fn describe(&self, steps: usize) -> String {
        let mut path = self.root.clone();
        for step in &self.steps[..steps] {
            path.push('/');
            match step {
                PathSegment::Key(key) => path.push_str(key),
                PathSegment::Index(index) => path.push_str(&index.to_string()),
            }
        }
        path
    }

    /// Fails if an existing item along the path is not a container of the expected kind. A map key shows only its latest
    /// value, so creating a container there would hide either the existing item or the new container.
    fn check(&self, doc: &Doc, kind: Kind) -> Result<(), AssignError> {
        let mut wanted = kind_before(&self.steps, kind);
        let mut found = doc.root().get(&self.root);
        let mut node = doc.at(&Path::root(&self.root, wanted));
        for (gone, step) in self.steps.iter().enumerate() {
            if !self.is_there(gone, found.as_ref(), wanted)? {
                return Ok(());
            }
            wanted = kind_before(&self.steps[gone + 1..], kind);
            (found, node) = match step {
                PathSegment::Key(key) => (node.as_map().get(key), node.as_map().child(key, wanted)),
                PathSegment::Index(at) => {
                    (node.as_list().get(*at), node.as_list().child(*at, wanted))
                }
            };
        }
        self.is_there(self.steps.len(), found.as_ref(), wanted)
            .map(drop)
    }

    /// Checks the item at the first `steps` segments of the path. Returns `true` for a container of kind `wanted`,
    /// `false` if there is no item, and an error for anything else.
    fn is_there(
        &self,
        steps: usize,
        found: Option<&Item>,
        wanted: Kind,
    ) -> Result<bool, AssignError> {
        let found = match found {
            None => return Ok(false),
            Some(Item::Container(kind)) if *kind == wanted => return Ok(true),
            Some(Item::Container(kind)) => format!("a {kind:?}"),
            Some(Item::Value(_)) => "a plain value".to_owned(),
        };
        let path = self.describe(steps);
        // Root containers cannot be deleted.
        let advice = if steps == 0 {
            "write elsewhere"
        } else {
            "delete it first, or write elsewhere"
        };
        let message = format!("this is {found}, not a {wanted:?}; {advice}");
        Err(AssignError::Unsupported { path, message })
    }
}

/// Returns the kind of container that the first path segment indexes into, or `kind` if `steps` is empty.
fn kind_before(steps: &[PathSegment], kind: Kind) -> Kind {
    match steps.first() {
        Some(PathSegment::Key(_)) => Kind::Map,
        Some(PathSegment::Index(_)) => Kind::List,
        None => kind,
    }
}

fn within(
    node: NodeEdit<'_>,
    steps: &[PathSegment],
    kind: Kind,
    then: Then<'_>,
) -> Result<(), AssignError> {
    let Some((step, rest)) = steps.split_first() else {
        return then(node);
    };
    let below = kind_before(rest, kind);
    match step {
        PathSegment::Key(key) => within(MapEdit::from(node).child(key, below), rest, kind, then),
        PathSegment::Index(index) => {
            let mut list = ListEdit::from(node);
            let found: Result<_, EditError> = list.child(*index, below);
            within(found?, rest, kind, then)
        }
    }
}

impl From<KindName> for Kind {
    fn from(name: KindName) -> Self {
        match name {
            KindName::Map => Self::Map,
            KindName::List => Self::List,
            KindName::Text => Self::Text,
            KindName::Set => Self::Set,
            KindName::Counter => Self::Counter,
        }
    }
}
