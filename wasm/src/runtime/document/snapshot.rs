//! Serializes a container's content into one buffer for `ts/snapshot.ts`, which avoids a boundary call per value.
//!
//! Each 32-bit word holds a [`Tag`] and a count or small integer. The strings follow the words, concatenated into
//! chunks that JavaScript decodes in one call each. `cuts` holds the chunk lengths.

use std::cell::Cell;

use driftwood_crdt::{Doc, Dot, ItemRef, Key, Kind, NodeRef, PathSegment, Segment, TreeRef, Value};

use crate::platform::convert;
use crate::platform::shared_buffer;
use crate::runtime::document::handles::{Handle, Handles};

/// The type of a word. The numbers must match `ts/snapshot.ts`.
#[derive(Clone, Copy)]
pub(crate) enum Tag {
    Nothing,
    Null,
    False,
    True,
    /// A small integer, which is stored in the word itself.
    Int,
    /// A 64-bit float, which follows the word.
    Float,
    BigInt,
    /// A string. The word holds its length in UTF-16 code units.
    String,
    /// A byte array. The word holds its length, and the bytes follow.
    Bytes,
    List,
    /// A map. Each entry follows as a string key and a value.
    Map,
    /// A tree. Its nodes follow in pre-order, each as an ID, a depth and the node's data.
    Tree,
    /// The handle of a container whose snapshot the TypeScript wrapper has already taken. No content follows.
    Known,
    /// The handle of a container whose snapshot the TypeScript wrapper takes for the first time. Its content follows.
    First,
    /// A map whose keys are the numbered layout. Only its values follow, after a list of the keys if the layout is new.
    Record,
}

/// The number of bits in a word that hold the tag.
const SHIFT: u32 = 4;

/// A count of this size or more does not fit beside the tag, and is written as a separate word.
const MANY: usize = (1 << (32 - SHIFT)) - 1;

/// The chunk size in bytes, unless one string is longer. A JavaScript substring keeps its whole chunk alive.
const PIECE: usize = 2_048;

/// The number of maps that a snapshot writes with their keys before it uses layouts, which pay only if they repeat.
const PLAIN_MAPS: usize = 8;
/// The limits on the layouts of one snapshot, and on the keys of one layout.
const LAYOUTS_MAX: usize = 64;
const LAYOUT_KEYS_MAX: usize = 127;

type Words = Vec<[u8; 4]>;

thread_local! {
    /// The emptied buffers of the last snapshot, if it was small.
    static SPARE: Cell<(Words, String, Words)> = const { Cell::new((Vec::new(), String::new(), Vec::new())) };
}

/// Builds the encoded snapshot of a container.
pub(crate) struct Snapshot<'h> {
    words: Words,
    text: String,
    cuts: Words,
    /// The offset at which the last finished chunk of strings ends.
    cut: usize,
    /// The number of maps written so far, and the sets of keys that JavaScript has received.
    maps: usize,
    layouts: Vec<Vec<String>>,
    pub(crate) handles: &'h mut Handles,
}

impl Snapshot<'_> {
    pub(crate) fn word(&mut self, tag: Tag, count: usize) {
        let low = count.min(MANY);
        self.raw((low as u32) << SHIFT | tag as u32);
        if low == MANY {
            self.raw(count as u32);
        }
    }

    fn raw(&mut self, word: u32) {
        self.words.push(word.to_le_bytes());
    }

    fn long(&mut self, tag: Tag, bits: [u8; 8]) {
        self.raw(tag as u32);
        self.bytes(&bits);
    }

    /// Writes bytes, and pads the last word.
    fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        self.words.extend_from_slice(words);
        if !rest.is_empty() {
            self.raw((rest.iter().rev()).fold(0, |word, &byte| word << 8 | u32::from(byte)));
        }
    }

    pub(crate) fn int(&mut self, int: i64) {
        let small = int as i32;
        if i64::from(small) == int && small << SHIFT >> SHIFT == small {
            self.raw((small << SHIFT).cast_unsigned() | Tag::Int as u32);
        } else if let Some(number) = convert::to_number(&Value::Int(int)) {
            self.long(Tag::Float, number.to_le_bytes());
        } else {
            self.long(Tag::BigInt, int.to_le_bytes());
        }
    }

    pub(crate) fn count(&mut self, count: usize) {
        self.int(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub(crate) fn string(&mut self, text: &str) {
        let mut units = text.len();
        if !text.is_ascii() {
            units = text.chars().map(char::len_utf16).sum();
        }
        self.word(Tag::String, units);
        if self.text.len() + text.len() > self.cut + PIECE {
            self.end_piece();
        }
        self.text.push_str(text);
    }

    fn end_piece(&mut self) {
        let len = self.text.len() - self.cut;
        if len > 0 {
            self.cuts.push((len as u32).to_le_bytes());
            self.cut = self.text.len();
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Null => self.word(Tag::Null, 0),
            Value::Bool(flag) => self.word(if *flag { Tag::True } else { Tag::False }, 0),
            Value::Int(int) => self.int(*int),
            Value::Float(number) => self.long(Tag::Float, number.to_le_bytes()),
            Value::String(text) => self.string(text),
            Value::Bytes(bytes) => {
                self.word(Tag::Bytes, bytes.len());
                self.bytes(bytes);
            }
            Value::List(values) => {
                self.word(Tag::List, values.len());
                for value in values {
                    self.value(value);
                }
            }
            Value::Map(values) => {
                self.word(Tag::Map, values.len());
                for (key, value) in values {
                    self.string(key);
                    self.value(value);
                }
            }
        }
    }

    /// Writes a text segment's content and attributes.
    pub(crate) fn segment(&mut self, Segment { text, embed, marks }: &Segment) {
        match embed {
            None => self.string(text),
            Some(embed @ Value::Map(_)) => self.value(embed),
            // Other embedded values are wrapped in a map, so that they cannot be mistaken for text.
            Some(other) => {
                self.word(Tag::Map, 1);
                self.string("embed");
                self.value(other);
            }
        }
        if marks.is_empty() {
            return self.word(Tag::Nothing, 0);
        }
        self.word(Tag::Map, marks.len());
        for (name, value) in marks {
            self.string(name);
            self.value(value);
        }
    }

    /// Writes a value or a nested container. `place` returns the parent's handle and the item's key, or `None` if the item cannot
    /// have a handle.
    pub(crate) fn item(&mut self, item: ItemRef<'_>, place: &dyn Fn() -> Option<(Handle, Key)>) {
        match item {
            ItemRef::Int(int) => self.int(int),
            ItemRef::Value(value) => self.value(value),
            ItemRef::Container(node, kind) => {
                let handle = place().and_then(|(around, key)| {
                    self.handles.child(around, &PathSegment { key, kind })
                });
                if let Some(handle) = handle {
                    let is_first = self.handles.take_snapshot(handle);
                    let tag = if is_first { Tag::First } else { Tag::Known };
                    self.word(tag, handle as usize);
                    if !is_first {
                        return;
                    }
                }
                self.container(node, kind, handle);
            }
        }
    }

    pub(crate) fn container(&mut self, node: NodeRef<'_>, kind: Kind, handle: Option<Handle>) {
        let known = handle.filter(|&handle| self.handles.has_children(handle));
        match kind {
            Kind::Map => {
                let items = node.as_map().items();
                let is_record = self.begin_map(&items);
                for (key, item) in items {
                    if !is_record {
                        self.string(key);
                    }
                    self.item(item, &|| Some((known?, key.into())));
                }
            }
            Kind::List => {
                let list = node.as_list();
                self.word(Tag::List, list.len());
                let mut ids = known.map(|_| list.ids()).into_iter().flatten();
                for item in list.items() {
                    let id = ids.next();
                    self.item(item, &|| Some((known?, id?.into())));
                }
            }
            Kind::Text => self.string(&node.as_text().to_string()),
            Kind::Set => {
                let set = node.as_set();
                self.word(Tag::List, set.len());
                set.iter().for_each(|value| self.value(value));
            }
            Kind::Counter => {
                self.long(Tag::Float, (node.as_counter().value() as f64).to_le_bytes());
            }
            Kind::Tree => {
                let tree = node.as_tree();
                let nodes = in_order(tree);
                self.word(Tag::Tree, nodes.len());
                for (node, depth) in nodes {
                    self.string(&crate::platform::convert::format_dot(node));
                    self.int(depth.into());
                    let data = ItemRef::Container(tree.data(node).into(), Kind::Map);
                    self.item(data, &|| Some((known?, node.into())));
                }
            }
        }
    }

    /// Writes the start of a map. Returns whether it is a [`Tag::Record`].
    fn begin_map(&mut self, items: &[(&str, ItemRef<'_>)]) -> bool {
        self.maps += 1;
        let fits = self.maps > PLAIN_MAPS && items.len() <= LAYOUT_KEYS_MAX;
        let is_same = |keys: &Vec<String>| {
            keys.len() == items.len() && keys.iter().zip(items).all(|(key, item)| key == item.0)
        };
        let number = fits.then(|| {
            self.layouts
                .iter()
                .position(is_same)
                .unwrap_or(self.layouts.len())
        });
        let Some(number) = number.filter(|&it| it < LAYOUTS_MAX) else {
            self.word(Tag::Map, items.len());
            return false;
        };
        self.word(Tag::Record, number);
        if number == self.layouts.len() {
            self.word(Tag::List, items.len());
            let mut keys = Vec::new();
            for &(key, _) in items {
                self.string(key);
                keys.push(key.to_owned());
            }
            self.layouts.push(keys);
        }
        true
    }

    /// Writes the word count, the chunk count, the words, the chunk lengths and the text.
    fn finish(&mut self, out: &mut Vec<u8>) {
        self.end_piece();
        let counts = [self.words.len(), self.cuts.len()].map(|it| (it as u32).to_le_bytes());
        out.reserve(4 * (2 + self.words.len() + self.cuts.len()) + self.text.len());
        for words in [&counts[..], &self.words, &self.cuts] {
            out.extend_from_slice(words.as_flattened());
        }
        out.extend_from_slice(self.text.as_bytes());
    }
}

/// Writes the snapshot that `put` builds to the shared buffer, and returns its length in bytes.
pub(crate) fn write(handles: &mut Handles, put: impl FnOnce(&mut Snapshot<'_>)) -> usize {
    let (words, text, cuts) = SPARE.take();
    let mut snapshot = Snapshot {
        words,
        text,
        cuts,
        cut: 0,
        maps: 0,
        layouts: Vec::new(),
        handles,
    };
    put(&mut snapshot);
    let length = shared_buffer::write_result(|out| snapshot.finish(out));
    if length <= PIECE {
        snapshot.words.clear();
        snapshot.text.clear();
        snapshot.cuts.clear();
        SPARE.set((snapshot.words, snapshot.text, snapshot.cuts));
    }
    length
}

/// As [`write()`], for a whole document and without reference to the wrapper's cached snapshots.
pub(crate) fn write_document(doc: &Doc) -> usize {
    write(&mut Handles::default(), |snapshot| {
        snapshot.container(doc.root().into(), Kind::Map, None);
    })
}

/// All nodes in pre-order, with their zero-based depth.
fn in_order(tree: TreeRef<'_>) -> Vec<(Dot, u32)> {
    let mut nodes = Vec::new();
    let mut open: Vec<(Dot, u32)> = Vec::new();
    open.extend(tree.children(None).iter().rev().map(|&node| (node, 0)));
    while let Some((node, depth)) = open.pop() {
        nodes.push((node, depth));
        let children = tree.children(Some(node)).iter().rev();
        open.extend(children.map(|&child| (child, depth + 1)));
    }
    nodes
}
