//! Finds the attachment references in a document's content and in local changes.
//!
//! A reference is a map with the keys `sha256`, `size` and `type`, or the string `attachment:HASH?size=N…` of a picture.
//! That of a sealed file also has the field or parameter `key`.

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, Doc, ItemRef, Kind, MapRef, Value, codec};
use driftwood_sync::deletion;

const HASH_LEN: usize = 64;
const SECRET_LEN: usize = 43;
/// A key ends with this many digits of its file's hash.
const BINDING_LEN: usize = 16;
const URL_SCHEME: &str = "attachment:";

/// A longer run of hexadecimal digits in a delta is other data.
const RUN_MAX: usize = 2 * HASH_LEN;

/// The files that a document refers to: the size of each, by hash.
pub type References = BTreeMap<Arc<str>, u64>;

/// Receives the hash, the size and the key of each reference.
type Visitor<'a> = &'a mut dyn FnMut(&str, u64, Option<&str>);

/// Returns the references in the current content of a document. O(size of the document).
pub fn references(doc: &Doc) -> References {
    let mut found = References::new();
    in_map(doc.root(), &mut |hash, size, _| {
        found.insert(hash.into(), size);
    });
    found
}

/// Returns the size and the key of each sealed file that a document refers to, by hash. O(size of the document).
pub fn keyed_references(doc: &Doc) -> BTreeMap<Arc<str>, (u64, Arc<str>)> {
    let mut found = BTreeMap::new();
    in_map(doc.root(), &mut |hash, size, key| {
        if let Some(key) = key {
            found.insert(hash.into(), (size, key.into()));
        }
    });
    found
}

/// Like [`references`], for the sealed files only. An encrypted document must not even name another file to a relay.
pub fn sealed_references(doc: &Doc) -> References {
    let keyed = keyed_references(doc).into_iter();
    keyed.map(|(hash, (size, _))| (hash, size)).collect()
}

/// Returns whether a document may have erased a reference. It then uploads only the files that it refers to. Otherwise its older
/// versions may need the others.
pub fn hides_removed_files(doc: &Doc) -> bool {
    doc.has_erasures() || deletion::is_discarded(doc.version())
}

/// The parts of a document's content that a review of its files needs.
#[derive(Debug)]
pub struct Content {
    /// See [`references`].
    pub references: References,
    /// See [`hides_removed_files`].
    pub hides_removed_files: bool,
}

impl Content {
    /// Reads it from a document. O(size of the document).
    pub fn of(doc: &Doc) -> Self {
        Self {
            references: references(doc),
            hides_removed_files: hides_removed_files(doc),
        }
    }
}

/// The hashes that local changes have written. It may also hold digits that are no reference.
#[derive(Debug, Default)]
pub struct Written {
    pub(super) hashes: References,
    /// Whether a change has erased content, which may cancel an upload.
    has_erased: bool,
}

impl Written {
    /// Adds the hashes in an encoded delta. O(size of the delta).
    pub fn note(&mut self, delta: &[u8]) {
        self.has_erased |= Delta::is_erasing(delta);
        if delta.len() < HASH_LEN {
            return;
        }
        let unpacked = codec::unpacked(delta);
        let bytes = unpacked.as_deref().unwrap_or(delta);
        let has = |word: &str| bytes.windows(word.len()).any(|it| it == word.as_bytes());
        if !(has("sha256") || has(URL_SCHEME)) {
            return;
        }
        // The bytes beside a hash can look like digits too, so each window of a run may be the hash.
        for run in bytes.split(|byte| !is_digit(*byte)) {
            for hash in run.windows(HASH_LEN).filter(|_| run.len() <= RUN_MAX) {
                self.hashes
                    .insert(str::from_utf8(hash).unwrap_or("").into(), 0);
            }
        }
    }

    pub(crate) fn hashes(&self) -> Vec<Arc<str>> {
        self.hashes.keys().cloned().collect()
    }

    /// Returns whether no change has written a hash or erased content.
    pub fn is_empty(&self) -> bool {
        self.hashes.is_empty() && !self.has_erased
    }
}

fn is_digit(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

// The depth limits for containers and values bound the recursion.
fn in_item(item: ItemRef<'_>, found: Visitor<'_>) {
    match item {
        ItemRef::Int(_) | ItemRef::Container(_, Kind::Counter) => {}
        ItemRef::Value(value) => in_value(value, found),
        ItemRef::Container(node, Kind::Map) => in_map(node.as_map(), found),
        ItemRef::Container(node, Kind::List) => {
            for item in node.as_list().items() {
                in_item(item, found);
            }
        }
        ItemRef::Container(node, Kind::Set) => {
            for value in node.as_set().iter() {
                in_value(value, found);
            }
        }
        ItemRef::Container(node, Kind::Tree) => {
            for id in node.as_tree().nodes() {
                in_map(node.as_tree().data(id), found);
            }
        }
        ItemRef::Container(node, Kind::Text) => {
            for segment in node.as_text().segments() {
                for value in segment.embed.iter().chain(segment.marks.values()) {
                    in_value(value, found);
                }
            }
        }
    }
}

fn in_map(map: MapRef<'_>, found: Visitor<'_>) {
    let items = map.items();
    let field = |name: &str| match items.iter().find(|(key, _)| *key == name)? {
        (_, ItemRef::Value(value)) => Some(*value),
        _ => None,
    };
    add_fields(&field, found);
    for (_, item) in &items {
        in_item(*item, found);
    }
}

fn in_value(value: &Value, found: Visitor<'_>) {
    match value {
        Value::String(text) => {
            let url = text.strip_prefix(URL_SCHEME);
            if let Some((hash, query)) = url.and_then(|it| it.split_at_checked(HASH_LEN)) {
                let digits = query.strip_prefix("?size=").unwrap_or("");
                let length = digits.bytes().take_while(u8::is_ascii_digit).count();
                let key = query.split('&').find_map(|it| it.strip_prefix("key="));
                add(hash, digits[..length].parse().ok(), key, found);
            }
        }
        Value::List(values) => {
            for value in values {
                in_value(value, found);
            }
        }
        Value::Map(map) => {
            add_fields(&|name| map.get(name), found);
            for (_, value) in map {
                in_value(value, found);
            }
        }
        _ => {}
    }
}

fn add_fields<'a>(field: &dyn Fn(&str) -> Option<&'a Value>, found: Visitor<'_>) {
    if let (Some(Value::String(hash)), Some(Value::Int(size)), Some(Value::String(_))) =
        (field("sha256"), field("size"), field("type"))
    {
        let key = field("key").and_then(Value::as_str);
        add(hash, u64::try_from(*size).ok(), key, found);
    }
}

fn add(hash: &str, size: Option<u64>, key: Option<&str>, found: Visitor<'_>) {
    if let Some(size) = size.filter(|_| hash.len() == HASH_LEN && hash.bytes().all(is_digit)) {
        found(hash, size, key.filter(|it| key_secret(it, hash).is_some()));
    }
}

/// Returns the `key` of a reference: the base64url of a secret, and the start of the file's hash.
///
/// A partial update can leave a key beside the hash of a plain file, which must not count as sealed.
pub fn reference_key(secret: &str, sha256: &str) -> String {
    [secret, sha256.get(..BINDING_LEN).unwrap_or("")].concat()
}

/// Reverses [`reference_key`]. Returns `None` for another file's key, or if an app uses the field for something else.
pub fn key_secret<'a>(key: &'a str, sha256: &str) -> Option<&'a str> {
    let secret = key.strip_suffix(sha256.get(..BINDING_LEN)?)?;
    let is_base64 = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_');
    (secret.len() == SECRET_LEN && secret.bytes().all(is_base64)).then_some(secret)
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;

    use super::*;

    fn hash(number: u64) -> String {
        format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(4)
    }

    fn reference(number: u64) -> Value {
        let fields = [
            ("sha256", Value::String(hash(number))),
            ("size", Value::Int(number.cast_signed())),
            ("type", Value::String(String::new())),
        ];
        Value::Map(
            fields
                .map(|(key, it)| (key.to_owned(), it))
                .into_iter()
                .collect(),
        )
    }

    fn sizes(doc: &Doc) -> Vec<u64> {
        let mut sizes: Vec<_> = references(doc).values().copied().collect();
        sizes.sort_unstable();
        sizes
    }

    #[test]
    fn references_are_found_in_values_containers_and_picture_urls_until_they_are_deleted() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(0);
        edit.map("files").set("plain", reference(1)).unwrap();
        let nested = Value::List(vec![reference(2)]);
        edit.list("rows").insert(0, nested).unwrap();
        edit.set("tags").add(reference(3)).unwrap();
        let url = Value::String(format!("attachment:{}?size=4&type=image%2Fpng", hash(4)));
        edit.text("body")
            .embed(driftwood_crdt::Unit::Utf16, 0, url)
            .unwrap();
        for (key, value) in reference(5).as_map().unwrap() {
            edit.map("fields").set(key, value.clone()).unwrap();
        }
        edit.map("checksum")
            .set("sha256", hash(6).as_str())
            .unwrap();
        edit.commit();
        assert_eq!(sizes(&doc), [1, 2, 3, 4, 5]);
        let mut edit = doc.edit(0);
        edit.map("files").delete("plain").unwrap();
        edit.commit();
        assert_eq!(sizes(&doc), [2, 3, 4, 5]);
    }

    #[test]
    fn written_hashes_are_found_in_compact_and_in_compressed_deltas() {
        for count in [1, 2, 500] {
            let (mut doc, mut written) = (Doc::new(ReplicaId::new(1)), Written::default());
            let mut edit = doc.edit(0);
            for number in 1..=count {
                edit.list("files").insert(0, reference(number)).unwrap();
            }
            let delta = edit.commit().encode();
            assert_eq!(codec::unpacked(&delta).is_some(), count == 500);
            written.note(&delta);
            assert!((1..=count).all(|it| written.hashes.contains_key(hash(it).as_str())));
        }
    }
}
