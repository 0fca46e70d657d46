//! The note schema, shared with the web demo.
//!
//! A note is a document with a text `body`, a map `meta` with a `title`, a set `tags`, a list `todos` of `{text, done}`
//! maps and a counter `likes`. In the document `notebook`, the map `notes` holds the creation time of each listed note,
//! and the map `names` the name of each renamed note.
//!
//! A mirrored file that is not Markdown has a document whose map `file` holds an attachment as `content`. The notebook lists
//! these documents in the map `files`, and their paths in `names`. Its map `claims` holds the notes that mirrors are about to
//! create.

use std::collections::BTreeMap;

use driftwood_client::{AttachmentRef, DocumentName};
use driftwood_crdt::{Doc, Dot, Edit, EditError, Item, Kind, Value};

use crate::prefix;

pub(crate) const BODY: &str = "body";
pub(crate) const META: &str = "meta";
const TITLE: &str = "title";
pub(crate) const TAGS: &str = "tags";
pub(crate) const TODOS: &str = "todos";
pub(crate) const LIKES: &str = "likes";
/// The name of the text container in the web demo's rich-text documents.
pub(crate) const PAGE: &str = "page";
const NOTES: &str = "notes";
const NAMES: &str = "names";
const FILES: &str = "files";
const CLAIMS: &str = "claims";
/// The map that describes a document's file.
pub(crate) const FILE: &str = "file";
/// The key in [`FILE`] under which a mirror describes each of its edits to other mirrors.
pub(crate) const SAVE: &str = "save";
/// The prefix of the keys in [`FILE`] by which a mirror asks another for a conflict copy.
pub(crate) const MISSING: &str = "missing:";
const CONTENT: &str = "content";
const ATTACHMENT_PREFIX: &str = "file-";
const ATTACHMENT_DIGITS: usize = 32;

/// Returns whether a document is a Markdown note. The note list, attachments and the web demo's rich-text and board
/// documents are not.
pub(crate) fn is_markdown(document: &DocumentName) -> bool {
    match prefix::strip(document).split_once('-') {
        Some(("page" | "board", id)) => {
            id.len() != 16 || !id.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        }
        _ => *document != notebook() && !is_attachment(document),
    }
}

fn is_attachment(document: &DocumentName) -> bool {
    let id = document.as_str().rsplit_once(ATTACHMENT_PREFIX);
    id.is_some_and(|(_, id)| {
        id.len() == ATTACHMENT_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

/// Names the document of a new attachment after a hash. It starts with the file's folder, so that the rights and quotas of that
/// prefix apply to it as they do to the folder's notes.
pub(crate) fn attachment_document(path: &str, hash: &str) -> DocumentName {
    let folder = &path[..path.rfind('/').map_or(0, |at| at + 1)];
    let folder = format!("{}{folder}", prefix::get());
    let folder = crate::names::shorten(&folder);
    DocumentName::new(&format!(
        "{folder}{ATTACHMENT_PREFIX}{}",
        &hash[..ATTACHMENT_DIGITS]
    ))
    .expect("the name has at most 237 bytes")
}

pub(crate) fn attachment(doc: &Doc) -> Option<AttachmentRef> {
    doc.map(FILE).get(CONTENT)?.try_into().ok()
}

/// Returns whether an attachment with this hash is one of several that devices have stored concurrently.
pub(crate) fn has_concurrent_attachment(doc: &Doc, sha256: &str) -> bool {
    let mut siblings = doc.map(FILE).conflicts(CONTENT).into_iter();
    siblings.any(|it| AttachmentRef::try_from(&it.value).is_ok_and(|it| it.sha256() == sha256))
}

pub(crate) fn set_attachment(
    edit: &mut Edit<'_>,
    reference: &AttachmentRef,
) -> Result<(), EditError> {
    edit.map(FILE).set(CONTENT, reference)
}

pub(crate) fn listed_attachments(notebook: &Doc) -> impl Iterator<Item = DocumentName> {
    let entries = notebook.map(FILES).entries().into_iter();
    entries.filter_map(|(name, _)| prefix::within(&name).filter(is_attachment))
}

/// Returns the map of the notebook that lists a document.
fn list_of(document: &DocumentName) -> &'static str {
    if is_attachment(document) {
        FILES
    } else {
        NOTES
    }
}

/// Returns each claimed document with its claimant and the hash of the intended content.
pub(crate) fn claims(notebook: &Doc) -> impl Iterator<Item = (DocumentName, String, String)> {
    notebook
        .map(CLAIMS)
        .entries()
        .into_iter()
        .filter_map(|(key, content)| {
            let (claimant, document) = key.split_once(' ')?;
            Some((
                DocumentName::new(document).ok()?,
                claimant.to_owned(),
                content.as_str()?.to_owned(),
            ))
        })
}

pub(crate) fn set_claim(
    edit: &mut Edit<'_>,
    document: &DocumentName,
    claimant: &str,
    content: Option<&str>,
) -> Result<(), EditError> {
    let key = format!("{claimant} {document}");
    match content {
        Some(content) => edit.map(CLAIMS).set(&key, content),
        None => edit.map(CLAIMS).delete(&key).map(drop),
    }
}

/// The name of the document that lists the notes.
pub(crate) fn notebook() -> DocumentName {
    prefix::document("notebook").expect("the prefix leaves room for this name")
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Todo {
    pub(crate) text: String,
    pub(crate) done: bool,
    /// The element ID, which is stable across moves.
    pub(crate) id: Dot,
    /// The list index. The list may also hold elements that are not to-dos.
    index: usize,
}

pub(crate) fn title(doc: &Doc) -> String {
    let title = doc.map(META).get(TITLE);
    let title = title.as_ref().and_then(Item::as_str);
    title.unwrap_or_default().to_owned()
}

/// Returns the titles that were written concurrently with the visible title and lost the conflict.
pub(crate) fn other_titles(doc: &Doc) -> Vec<String> {
    let shown = title(doc);
    let titles = doc.map(META).conflicts(TITLE).into_iter();
    let mut others: Vec<String> = titles
        .filter_map(|sibling| Some(sibling.value.as_str()?.to_owned()))
        .filter(|title| *title != shown)
        .collect();
    others.sort();
    others.dedup();
    others
}

pub(crate) fn tags(doc: &Doc) -> Vec<String> {
    let values = doc.set(TAGS).values().into_iter();
    values
        .filter_map(|value| Some(value.as_str()?.to_owned()))
        .collect()
}

/// Returns the to-dos in order. List elements that are not maps with a `text` are skipped. Documents of releases before
/// 0.2.0 have such an element where one user marked a to-do as done while another deleted it.
pub(crate) fn todos(doc: &Doc) -> Vec<Todo> {
    let list = doc.list(TODOS);
    (0..list.len())
        .filter(|&index| list.get(index) == Some(Item::Container(Kind::Map)))
        .filter_map(|index| {
            let map = list.map(index);
            let text = map.get("text")?.as_str()?.to_owned();
            let done = map.get("done").and_then(|done| done.as_bool());
            let id = list.id(index)?;
            Some(Todo {
                text,
                done: done.unwrap_or_default(),
                id,
                index,
            })
        })
        .collect()
}

/// Returns whether `text` was written to this to-do but is hidden, because a concurrent write won the conflict.
pub(crate) fn has_other_words(doc: &Doc, todo: &Todo, text: &str) -> bool {
    let words = doc.list(TODOS).map(todo.index).conflicts("text");
    todo.text != text && words.iter().any(|other| other.value == Value::from(text))
}

/// Searches a note, ignoring case.
pub(crate) fn has(doc: &Doc, words: &str) -> bool {
    let words = words.to_lowercase();
    let todos = todos(doc).into_iter().map(|todo| todo.text);
    let mut texts = [title(doc), doc.text(BODY).to_string()]
        .into_iter()
        .chain(tags(doc).into_iter().map(|tag| format!("#{tag}")))
        .chain(todos);
    texts.any(|text| text.to_lowercase().contains(&words))
}

pub(crate) fn likes(doc: &Doc) -> i128 {
    doc.counter(LIKES).value()
}

/// Returns the listed notes with their creation times in Unix milliseconds.
pub(crate) fn listed(notebook: &Doc) -> BTreeMap<DocumentName, u64> {
    let notes = notebook.map(NOTES).entries().into_iter();
    notes
        .filter_map(|(name, item)| {
            let note = item.as_value().and_then(Value::as_map);
            let created = note.and_then(|note| note.get("created")?.as_float());
            Some((prefix::within(&name)?, created.map_or(0, to_ms)))
        })
        .collect()
}

/// Converts a time that JavaScript wrote as a float to whole milliseconds. Negative values become 0.
#[allow(clippy::cast_sign_loss)]
fn to_ms(ms: f64) -> u64 {
    ms as u64
}

pub(crate) fn list(edit: &mut Edit<'_>, name: &DocumentName, now_ms: u64) -> Result<(), EditError> {
    let created = i64::try_from(now_ms).unwrap_or(i64::MAX);
    let note = BTreeMap::from([("created".to_owned(), Value::Int(created))]);
    edit.map(list_of(name)).set(name.as_str(), note)
}

/// Adds a note to the note list. An existing entry is rewritten, so that it survives a concurrent deletion.
pub(crate) fn relist(
    notebook: &mut Doc,
    name: &DocumentName,
    now_ms: u64,
) -> Result<(), EditError> {
    match notebook.map(list_of(name)).get(name.as_str()) {
        Some(Item::Value(entry)) => rewrite(
            &mut notebook.edit(now_ms),
            list_of(name),
            name.as_str(),
            entry,
        ),
        _ => list(&mut notebook.edit(now_ms), name, now_ms),
    }
}

/// Sets a key in a way that wins over a concurrent deletion. `set` alone writes nothing if the key already has the value.
pub(crate) fn rewrite(
    edit: &mut Edit<'_>,
    map: &str,
    key: &str,
    value: impl Into<Value>,
) -> Result<(), EditError> {
    edit.map(map).delete(key)?;
    edit.map(map).set(key, value)
}

pub(crate) fn recorded_names(notebook: &Doc) -> BTreeMap<DocumentName, String> {
    let entries = notebook.map(NAMES).entries().into_iter();
    entries
        .filter_map(|(document, name)| {
            Some((prefix::within(&document)?, name.as_str()?.to_owned()))
        })
        .collect()
}

pub(crate) fn record_name(
    edit: &mut Edit<'_>,
    document: &DocumentName,
    name: &str,
) -> Result<(), EditError> {
    edit.map(NAMES).set(document.as_str(), name)
}

pub(crate) fn forget_name(edit: &mut Edit<'_>, document: &DocumentName) -> Result<(), EditError> {
    edit.map(NAMES).delete(document.as_str()).map(drop)
}

/// Removes a note from the note list, but keeps its document.
pub(crate) fn unlist(edit: &mut Edit<'_>, name: &DocumentName) -> Result<bool, EditError> {
    edit.map(list_of(name)).delete(name.as_str())
}

pub(crate) fn set_title(edit: &mut Edit<'_>, title: &str) -> Result<(), EditError> {
    edit.map(META).set(TITLE, title)
}

pub(crate) fn set_meta(edit: &mut Edit<'_>, key: &str, value: Value) -> Result<(), EditError> {
    edit.map(META).set(key, value)
}

pub(crate) fn add_tag(edit: &mut Edit<'_>, tag: &str) -> Result<(), EditError> {
    edit.set(TAGS).add(tag)
}

/// Removes a tag. Returns whether it was present.
pub(crate) fn remove_tag(edit: &mut Edit<'_>, tag: &str) -> Result<bool, EditError> {
    edit.set(TAGS).delete(&Value::from(tag))
}

pub(crate) fn add_todo(edit: &mut Edit<'_>, text: &str) -> Result<(), EditError> {
    let mut todos = edit.list(TODOS);
    let end = todos.len();
    let mut todo = todos.insert_map(end)?;
    todo.set("text", text)?;
    todo.set("done", false)
}

/// Replaces a to-do's text.
pub(crate) fn reword(edit: &mut Edit<'_>, todo: &Todo, text: &str) -> Result<(), EditError> {
    edit.list(TODOS).map(todo.index)?.set("text", text)
}

/// Moves a to-do to the position of another.
pub(crate) fn move_todo(edit: &mut Edit<'_>, todo: &Todo, to: &Todo) -> Result<(), EditError> {
    edit.list(TODOS).move_to(todo.index, to.index)
}

pub(crate) fn set_done(edit: &mut Edit<'_>, todo: &Todo, done: bool) -> Result<(), EditError> {
    edit.list(TODOS).map(todo.index)?.set("done", done)
}

pub(crate) fn remove_todo(edit: &mut Edit<'_>, todo: &Todo) -> Result<(), EditError> {
    edit.list(TODOS).delete(todo.index..todo.index + 1)
}

pub(crate) fn add_likes(edit: &mut Edit<'_>, by: i64) -> Result<(), EditError> {
    edit.counter(LIKES).add(by)
}
