//! Conversions between document values and JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use driftwood_crdt::{Doc, Dot, ItemRef, Kind, TreeRef, Value, limits};
pub use driftwood_net::json::{from_value, to_value};
use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value as Json;

/// The largest integer that a JavaScript number holds exactly.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

/// How a document's JSON represents texts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TextFormat {
    /// A string, without marks.
    #[default]
    Plain,
    /// A Quill delta: an array of insertions, each with its marks.
    Delta,
}

/// How a document's JSON represents trees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TreeFormat {
    /// A node has `data`, and `children` unless it is a leaf.
    #[default]
    Plain,
    /// Every node has `id`, `data` and `children`, as in the npm package.
    Nodes,
}

/// How JSON represents bytes, large integers and numbers that are not finite.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ValueFormat {
    /// As by [`from_value`].
    #[default]
    Plain,
    /// As by [`Tagged`].
    Tagged,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) texts: TextFormat,
    pub(crate) trees: TreeFormat,
    pub(crate) values: ValueFormat,
}

/// Writes a document as one line of JSON. In the default shape, it equals [`from_value`] of [`Doc::to_value`].
///
/// It builds no JSON tree, which takes 32 bytes for each byte of a binary value.
pub(crate) fn write_document(doc: &Doc, shape: Shape, mut out: impl io::Write) -> io::Result<()> {
    let root = Borrowed(ItemRef::Container(doc.root().into(), Kind::Map), shape);
    serde_json::to_writer(&mut out, &root)?;
    out.write_all(b"\n")
}

/// The length of [`write_document`]'s output, or `None` as soon as it exceeds `max`.
pub(crate) fn document_len(doc: &Doc, shape: Shape, max: u64) -> Option<u64> {
    let mut count = ByteCount { len: 0, max };
    write_document(doc, shape, &mut count).ok()?;
    Some(count.len)
}

/// The JSON of a value or container, or `None` as soon as it exceeds `max` bytes.
pub(crate) fn item_within(item: ItemRef<'_>, shape: Shape, max: usize) -> Option<String> {
    let mut out = io::Cursor::new(vec![0; max].into_boxed_slice());
    serde_json::to_writer(&mut out, &Borrowed(item, shape)).ok()?;
    let text = str::from_utf8(&out.get_ref()[..out.position() as usize]);
    text.ok().map(str::to_owned)
}

/// A value, and whether to tag what JSON cannot hold.
pub(crate) struct Tagged<'a>(pub(crate) &'a Value, pub(crate) bool);

impl Serialize for Tagged<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        struct Entries<'a>(&'a driftwood_crdt::ValueMap);
        impl Serialize for Entries<'_> {
            fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
                out.collect_map(self.0.iter().map(|(key, value)| (key, Tagged(value, true))))
            }
        }
        match self.0 {
            value if !self.1 => value.serialize(out),
            Value::Bytes(bytes) => out.collect_map([("$bytes", BASE64_STANDARD.encode(bytes))]),
            Value::Int(int) if int.unsigned_abs() > SAFE_INTEGER_MAX => {
                out.collect_map([("$int", int.to_string())])
            }
            Value::Float(float) if !float.is_finite() => {
                out.collect_map([("$float", float.to_string().replace("inf", "Infinity"))])
            }
            Value::List(values) => out.collect_seq(values.iter().map(|it| Self(it, true))),
            Value::Map(entries) if entries.iter().any(|(key, _)| key.starts_with('$')) => {
                out.collect_map([("$map", Entries(entries))])
            }
            Value::Map(entries) => Entries(entries).serialize(out),
            value => value.serialize(out),
        }
    }
}

/// Converts [tagged](Tagged) JSON to plain JSON.
pub(crate) fn untag(text: &str) -> Cow<'_, str> {
    fn convert(json: &mut Json) {
        let tag = |key| json.get(key).and_then(Json::as_str);
        if let Some(bytes) = tag("$bytes") {
            *json = BASE64_STANDARD.decode(bytes).ok().into();
        } else if let Some(number) = tag("$int").or(tag("$float")) {
            *json = number.parse::<i64>().ok().into();
        } else if let Some(map) = json.get_mut("$map") {
            *json = map.take();
            let values = json.as_object_mut().into_iter().flatten();
            values.for_each(|it| convert(it.1));
        } else if let Json::Object(entries) = json {
            entries.values_mut().for_each(convert);
        } else if let Json::Array(values) = json {
            values.iter_mut().for_each(convert);
        }
    }
    if text.contains("{\"$")
        && let Ok(mut json) = serde_json::from_str(text)
    {
        convert(&mut json);
        return json.to_string().into();
    }
    text.into()
}

/// Serializes a value or container directly from the document. Only text and tree containers are copied first, one at a time.
struct Borrowed<'a>(ItemRef<'a>, Shape);

impl Serialize for Borrowed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let (shape, has_tags) = (self.1, self.1.values == ValueFormat::Tagged);
        match self.0 {
            ItemRef::Value(value) => Tagged(value, has_tags).serialize(out),
            ItemRef::Container(node, Kind::Map) => {
                let items = node.as_map().items();
                let is_wrapped = has_tags && items.iter().any(|it| it.0.starts_with('$'));
                let entries = items
                    .into_iter()
                    .map(|(key, item)| (key, Self(item, shape)));
                if is_wrapped {
                    return out.collect_map([("$map", entries.collect::<BTreeMap<_, _>>())]);
                }
                out.collect_map(entries)
            }
            ItemRef::Container(node, Kind::List) => {
                out.collect_seq(node.as_list().items().map(|item| Self(item, shape)))
            }
            ItemRef::Container(node, Kind::Set) => {
                out.collect_seq(node.as_set().iter().map(|it| Tagged(it, has_tags)))
            }
            ItemRef::Container(node, Kind::Text) if shape.texts == TextFormat::Delta => {
                let mut ops = out.serialize_seq(None)?;
                node.as_text().try_for_each_segment(|text, embed, marks| {
                    ops.serialize_element(&Insertion { text, embed, marks })
                })?;
                ops.end()
            }
            ItemRef::Container(node, Kind::Tree) if shape != Shape::default() => {
                TreeLevel::below(node.as_tree(), shape, None, 0).serialize(out)
            }
            item => Tagged(&item.to_value(), has_tags).serialize(out),
        }
    }
}

/// One operation of a Quill delta.
struct Insertion<'a> {
    text: &'a str,
    embed: Option<&'a Value>,
    marks: &'a [(&'a str, &'a Value)],
}

impl Serialize for Insertion<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut op = out.serialize_map(None)?;
        match self.embed {
            Some(embed) => op.serialize_entry("insert", embed)?,
            None => op.serialize_entry("insert", self.text)?,
        }
        if !self.marks.is_empty() {
            let marks: BTreeMap<&str, &Value> = self.marks.iter().copied().collect();
            op.serialize_entry("attributes", &marks)?;
        }
        op.end()
    }
}

/// The depth at which [`TreeRef::to_value`] flattens a tree.
const TREE_DEPTH_MAX: usize = limits::DEPTH_MAX / 2;

/// Sibling nodes of a tree, nested as by [`TreeRef::to_value`].
struct TreeLevel<'a> {
    tree: TreeRef<'a>,
    shape: Shape,
    nodes: Vec<Dot>,
    depth: usize,
}

impl<'a> TreeLevel<'a> {
    /// The nodes that are listed under `parent`, at `depth`. The deepest level lists all descendants, parents first.
    fn below(tree: TreeRef<'a>, shape: Shape, parent: Option<Dot>, depth: usize) -> Self {
        let mut nodes = Vec::new();
        if depth <= TREE_DEPTH_MAX {
            let mut open: Vec<Dot> = tree.children(parent).iter().rev().copied().collect();
            while let Some(node) = open.pop() {
                nodes.push(node);
                if depth == TREE_DEPTH_MAX {
                    open.extend(tree.children(Some(node)).iter().rev());
                }
            }
        }
        Self {
            tree,
            shape,
            nodes,
            depth,
        }
    }
}

impl Serialize for TreeLevel<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let is_whole = self.shape.trees == TreeFormat::Nodes;
        out.collect_seq(self.nodes.iter().map(|&node| {
            let children = Self::below(self.tree, self.shape, Some(node), self.depth + 1);
            let data = ItemRef::Container(self.tree.data(node).into(), Kind::Map);
            TreeNode {
                children: (is_whole || !children.nodes.is_empty()).then_some(children),
                data: Borrowed(data, self.shape),
                id: is_whole.then(|| format!("{}:{}", node.replica, node.seq)),
            }
        }))
    }
}

#[derive(Serialize)]
struct TreeNode<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    children: Option<TreeLevel<'a>>,
    data: Borrowed<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
}

/// Counts written bytes, and fails once they exceed `max`.
struct ByteCount {
    len: u64,
    max: u64,
}

impl io::Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.len += bytes.len() as u64;
        if self.len > self.max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streamed_json_equals_json_built_in_memory() -> anyhow::Result<()> {
        let mut doc = Doc::new(driftwood_crdt::ReplicaId::new(1));
        let mut edit = doc.edit(0);
        for kind in Kind::ALL {
            edit.map("empty").create(&format!("{kind:?}"), kind)?;
        }
        for value in [
            Value::Bytes(vec![0, 255]),
            Value::Float(f64::NAN),
            Value::Float(1.0),
            Value::Int(-7),
            to_value(&serde_json::json!({ "é": [null], "a": true })),
        ] {
            edit.list("list").insert(0, value.clone())?;
            edit.set("set").add(value)?;
        }
        edit.list("list").insert_map(0)?;
        edit.text("text").insert(0, "\"quoted\"\n")?;
        edit.counter("counter").add(3)?;
        edit.tree("tree").create(None, 0)?;
        drop(edit);
        let mut text = Vec::new();
        write_document(&doc, Shape::default(), &mut text)?;
        let len = text.len() as u64;
        assert_eq!(document_len(&doc, Shape::default(), len), Some(len));
        assert_eq!(document_len(&doc, Shape::default(), len - 1), None);
        assert_eq!(
            String::from_utf8(text)?,
            format!("{}\n", from_value(&doc.to_value()))
        );
        Ok(())
    }

    #[test]
    fn a_deep_tree_has_the_same_shape_in_both_text_formats() -> anyhow::Result<()> {
        let mut doc = Doc::new(driftwood_crdt::ReplicaId::new(1));
        let mut edit = doc.edit(0);
        let mut parent = None;
        for depth in 0..40_i64 {
            edit.tree("tree").create(parent, 0)?;
            let node = edit.tree("tree").create(parent, 0)?;
            edit.tree("tree").data(node).set("depth", depth)?;
            parent = Some(node);
        }
        drop(edit);
        let (mut plain, mut delta) = (Vec::new(), Vec::new());
        write_document(&doc, Shape::default(), &mut plain)?;
        write_document(
            &doc,
            Shape {
                texts: TextFormat::Delta,
                ..Shape::default()
            },
            &mut delta,
        )?;
        assert_eq!(String::from_utf8(delta)?, String::from_utf8(plain)?);
        Ok(())
    }
}
