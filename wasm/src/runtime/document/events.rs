//! Converts the changes of a document to events for its TypeScript wrapper.

use driftwood_crdt::{ChangeKind, Changes, Doc, Key, Kind, NodeRef, Path, PathSegment, TextDelta};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::platform::shared_buffer::{self, Patch};
use crate::runtime::document::Document;
use crate::runtime::document::handles::Handle;
use crate::runtime::document::sink::{Event, Sink};

/// The result of merging a remote keystroke.
pub(crate) enum KeystrokeChange {
    /// The text with this handle changed, and the patch is in the shared buffer.
    One(Handle),
    /// Changes that do not fit the shared buffer.
    Other(Changes),
}

impl Document {
    /// Emits an event, unless the document is open only for background sync.
    pub(crate) fn tell(&self, event: Event) {
        if let Some(sink) = &self.sink {
            sink.send(event);
        }
    }

    pub(crate) fn listens(&self) -> u8 {
        self.sink.as_ref().map_or(0, Sink::listens)
    }

    /// Whether the app observes any container. Every edit and merge must then produce change events.
    #[inline(always)]
    pub(crate) fn is_observed(&self) -> bool {
        self.observation.borrow().is_active()
    }

    fn changed(&self, handle: Handle) {
        if let Some(sink) = &self.sink {
            sink.changed(handle);
        }
    }

    /// Emits remote changes, even if the list is empty: a new empty root container changes the snapshot too.
    pub(crate) fn emit_changes(&self, changes: &Changes) {
        if self.emit_single(changes).is_some() {
            return;
        }
        let changes = self.changes_to_js(changes);
        self.tell(Event::Changes(changes));
    }

    pub(crate) fn emit_keystroke(&self, change: &KeystrokeChange) {
        match change {
            KeystrokeChange::One(handle) => self.changed(*handle),
            KeystrokeChange::Other(changes) => self.emit_changes(changes),
        }
    }

    /// Writes a keystroke's patch to the shared buffer and returns the text's handle. `None` if it has no handle or
    /// does not fit, or if observers need a change event.
    pub(crate) fn write_patch(&self, stroke: &TextDelta<'_>, patch: &mut Patch) -> Option<Handle> {
        if self.is_observed() {
            return None;
        }
        let handle = self.handles.borrow_mut().keystroke_target(stroke)?;
        let fits = patch.put_str(stroke.at.utf16, stroke.deleted.utf16, stroke.inserted);
        fits.then_some(handle)
    }

    /// Emits a small change of one container through the shared buffer. Returns `None` for any other change.
    fn emit_single(&self, changes: &Changes) -> Option<()> {
        let (path, kind) = changes.only()?;
        let handle = self.handles.borrow().described(&path)?;
        let fits = shared_buffer::with_buffer(0, |_, patch| {
            match kind {
                ChangeKind::Text(patches) => {
                    let one = only(patches)?;
                    return Some(patch.put_str(one.at.utf16, one.deleted.utf16, &one.inserted));
                }
                ChangeKind::List(patches) => {
                    let one = only(patches)?;
                    patch.put([one.at, one.deleted, one.inserted]);
                }
                ChangeKind::Map(keys) => return Some(patch.put_keys(keys)),
                ChangeKind::Set | ChangeKind::Counter => {}
                ChangeKind::Tree(_) => return None,
            }
            Some(true)
        })?;
        fits.then(|| {
            if self.is_observed() {
                let mut observation = self.observation.borrow_mut();
                observation.note_at(&self.handles.borrow(), handle, (path, kind.clone()));
            }
            self.changed(handle);
        })
    }

    /// Converts change events to the JavaScript type `Changes` in `ts/core.d.ts`, and notes them for the observers.
    pub(crate) fn changes_to_js(&self, changes: &Changes) -> Array {
        let (known, inside) = (Array::new(), Array::new());
        let listens = self.listens();
        let doc = self.doc.borrow();
        let mut paths = Paths::new(&doc);
        let mut handles = self.handles.borrow_mut();
        self.observation.borrow_mut().note(&handles, changes);
        let mut last = None;
        for (path, kind) in changes.iter() {
            let Some((around, step)) = handles.known_ancestor(&path) else {
                known.push(&handles.of(&path).into());
                known.push(&detail(kind));
                continue;
            };
            // A full download can change thousands of containers that have no handle. Report each run of them once, by their
            // known ancestor.
            if listens > 0 && last.as_ref() != Some(&(around, step.clone())) {
                inside.push(&around.into());
                let key = handles.key_of(Some(around), step);
                inside.push(&key.unwrap_or_default());
                last = Some((around, step.clone()));
            }
            if listens > 1 {
                paths.add(&path);
            }
        }
        Array::of3(&known, &inside, &paths.all)
    }
}

/// Converts one path as [`Paths`] does.
pub(super) fn path_to_js(doc: &Doc, path: &Path) -> JsValue {
    let mut paths = Paths::new(doc);
    paths.add(path);
    paths.all.get(0)
}

/// Converts container paths to the form that apps see: map keys, tree node IDs and current list indexes.
struct Paths<'d> {
    doc: &'d Doc,
    /// The previous path. The next path reuses their common prefix.
    last: Vec<(PathSegment, JsValue, NodeRef<'d>)>,
    all: Array,
}

impl<'d> Paths<'d> {
    fn new(doc: &'d Doc) -> Self {
        Self {
            doc,
            last: Vec::new(),
            all: Array::new(),
        }
    }

    fn add(&mut self, path: &Path) {
        let both = self.last.iter().zip(path.segments());
        let same = both.take_while(|((last, ..), step)| last == *step).count();
        self.last.truncate(same);
        for step in &path.segments()[same..] {
            let around = self.last.last();
            let (key, node) = match (&step.key, around) {
                (Key::Name(name), around) => {
                    let map = around.map_or(self.doc.root(), |(.., node)| node.as_map());
                    (JsValue::from_str(name), map.child(name, step.kind))
                }
                (Key::Element(dot), Some((PathSegment { kind, .. }, _, node)))
                    if *kind == Kind::Tree =>
                {
                    let id = crate::platform::convert::format_dot(*dot).into();
                    (id, node.as_tree().data(*dot).into())
                }
                (Key::Element(dot), Some((.., node))) => {
                    let list = node.as_list();
                    let index = list.index_of(*dot);
                    let key = index.map_or(-1.0, |index| index as f64).into();
                    // A deleted element resolves to an empty container.
                    (key, list.child(index.unwrap_or(usize::MAX), step.kind))
                }
                (Key::Element(_), None) => return,
            };
            self.last.push((step.clone(), key, node));
        }
        let keys: Array = self.last.iter().map(|(_, key, _)| key).collect();
        self.all.push(&keys);
    }
}

/// Returns the only item of a collection, or `None` if it has none or several.
fn only<T>(all: impl IntoIterator<Item = T>) -> Option<T> {
    let mut all = all.into_iter();
    all.next().filter(|_| all.next().is_none())
}

fn detail(kind: &ChangeKind) -> JsValue {
    let flat = Array::new();
    match kind {
        ChangeKind::Map(keys) => {
            for key in keys {
                flat.push(&key.as_str().into());
            }
        }
        ChangeKind::Text(patches) => {
            for patch in patches {
                flat.push(&(patch.at.utf16 as f64).into());
                flat.push(&(patch.deleted.utf16 as f64).into());
                flat.push(&patch.inserted.as_str().into());
            }
        }
        ChangeKind::List(patches) => {
            for patch in patches {
                flat.push(&(patch.at as f64).into());
                flat.push(&(patch.deleted as f64).into());
                flat.push(&(patch.inserted as f64).into());
            }
        }
        ChangeKind::Tree(nodes) => {
            for &node in nodes {
                flat.push(&crate::platform::convert::format_dot(node).into());
            }
        }
        ChangeKind::Set | ChangeKind::Counter => return JsValue::UNDEFINED,
    }
    flat.into()
}
