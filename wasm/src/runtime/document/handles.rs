//! Integer handles, which JavaScript uses in place of container paths.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Key, Kind, Path, PathSegment, TextDelta};
use js_sys::Array;
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;

/// Identifies a container of an open document. Handles are allocated on first access, and reused after [`Handles::release`].
pub(crate) type Handle = u32;

/// The handle table of a document.
#[derive(Default)]
pub(crate) struct Handles {
    known: Vec<Known>,
    /// The released handles. Their entries in `known` are placeholders.
    free: Vec<Handle>,
    roots: BTreeMap<PathSegment, Handle>,
    /// The text that received the last remote keystroke.
    keystroke_target: Option<Handle>,
    /// Whether the TypeScript wrapper has read any of the document, and may therefore have cached content.
    seen: bool,
}

/// A container with a handle.
struct Known {
    path: Path,
    parent: Option<Handle>,
    children: BTreeMap<PathSegment, Handle>,
    /// Whether the TypeScript wrapper has been given this container's handle and description.
    described: bool,
    /// Whether the TypeScript wrapper has taken a snapshot of this container, including its descendants.
    taken: bool,
}

impl Known {
    fn new(path: Path, parent: Option<Handle>) -> Self {
        Self {
            path,
            parent,
            children: BTreeMap::new(),
            described: false,
            taken: false,
        }
    }
}

impl Handles {
    /// The handle of a container. Allocates handles for it and its ancestors as needed.
    pub(crate) fn of(&mut self, path: &Path) -> Handle {
        self.down(path.segments())
    }

    fn down(&mut self, steps: &[PathSegment]) -> Handle {
        let mut at = None;
        for step in steps {
            at = Some(self.below(at, step));
        }
        at.expect("a container's path has at least one segment")
    }

    fn below(&mut self, parent: Option<Handle>, step: &PathSegment) -> Handle {
        match self.children(parent).get(step) {
            Some(&handle) => handle,
            None => self.add(parent, step),
        }
    }

    /// Returns the handle of a child of `parent`, and records that the TypeScript wrapper has it. Fails unless `parent` is of the
    /// given kind.
    pub(crate) fn inside(
        &mut self,
        parent: Handle,
        kind: Kind,
        step: &PathSegment,
    ) -> Result<Handle, Failure> {
        self.path_of(parent, kind)?;
        let handle = self.below(Some(parent), step);
        self.known[handle as usize].described = true;
        Ok(handle)
    }

    fn children(&self, parent: Option<Handle>) -> &BTreeMap<PathSegment, Handle> {
        parent.map_or(&self.roots, |parent| &self.known[parent as usize].children)
    }

    fn add(&mut self, parent: Option<Handle>, step: &PathSegment) -> Handle {
        let around = parent.map(|parent| &self.known[parent as usize].path);
        let path = around.unwrap_or(&Path::top()).child(step.clone());
        let handle = self.free.pop().unwrap_or_else(|| {
            self.known.push(Known::new(Path::top(), None));
            Handle::try_from(self.known.len() - 1).expect("memory holds fewer than 2^32 paths")
        });
        self.known[handle as usize] = Known::new(path, parent);
        let children = match parent {
            Some(parent) => &mut self.known[parent as usize].children,
            None => &mut self.roots,
        };
        children.insert(step.clone(), handle);
        handle
    }

    /// Records that the TypeScript wrapper has dropped a nested container. Its handle is freed once those of its children are.
    pub(crate) fn release(&mut self, mut handle: Handle) {
        self.keystroke_target = None;
        let known = &mut self.known[handle as usize];
        (known.described, known.taken) = (false, false);
        loop {
            let known = &mut self.known[handle as usize];
            let is_unused = !(known.described || known.taken) && known.children.is_empty();
            let Some(parent) = known.parent.filter(|_| is_unused) else {
                return;
            };
            let path = std::mem::replace(known, Known::new(Path::top(), None)).path;
            if let Some(step) = path.segments().last() {
                self.known[parent as usize].children.remove(step);
            }
            self.free.push(std::mem::replace(&mut handle, parent));
        }
    }

    /// Whether any child has a handle.
    pub(crate) fn has_children(&self, handle: Handle) -> bool {
        !self.children(Some(handle)).is_empty()
    }

    /// The handle of a child container, if the TypeScript wrapper has been given that handle.
    pub(crate) fn child(&self, parent: Handle, step: &PathSegment) -> Option<Handle> {
        let handle = *self.children(Some(parent)).get(step)?;
        self.known[handle as usize].described.then_some(handle)
    }

    /// Records that the TypeScript wrapper takes a snapshot of a container. Returns whether it is the first snapshot of that
    /// container.
    pub(crate) fn take_snapshot(&mut self, handle: Handle) -> bool {
        self.see();
        let known = self.known.get_mut(handle as usize);
        known.is_some_and(|known| !std::mem::replace(&mut known.taken, true))
    }

    /// Records that the TypeScript wrapper reads the document, and may cache what it reads.
    pub(crate) fn see(&mut self) {
        self.seen = true;
    }

    /// Whether the TypeScript wrapper has ever read the document.
    pub(crate) fn are_seen(&self) -> bool {
        self.seen
    }

    /// The handles of the containers along a path, as far as they have any.
    pub(crate) fn along<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = Handle> + 'a {
        let mut at = None;
        path.segments().iter().map_while(move |step| {
            at = self.children(at).get(step).copied();
            at
        })
    }

    fn ancestors<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Known> {
        self.along(path).map(|handle| &self.known[handle as usize])
    }

    /// Whether the TypeScript wrapper may have a snapshot that includes the container at `path`.
    pub(crate) fn is_taken(&self, path: &Path) -> bool {
        self.ancestors(path).any(|known| known.taken)
    }

    /// For a nested container of which the TypeScript wrapper has neither a handle nor a snapshot, returns the nearest ancestor
    /// that the wrapper knows (or the root container), and the path segment below that ancestor.
    pub(crate) fn known_ancestor<'p>(
        &mut self,
        path: &'p Path,
    ) -> Option<(Handle, &'p PathSegment)> {
        if self.is_taken(path) || self.described(path).is_some() {
            return None;
        }
        let known = self
            .ancestors(path)
            .take_while(|known| known.described)
            .count();
        let step = path.segments().get(known.max(1))?;
        Some((self.down(&path.segments()[..known.max(1)]), step))
    }

    /// The key of a child of the container `around`, for JavaScript: a map key or a tree node's ID. A list element has no key.
    pub(crate) fn key_of(&self, around: Option<Handle>, step: &PathSegment) -> Option<JsValue> {
        match &step.key {
            Key::Name(name) => Some(JsValue::from_str(name)),
            Key::Element(dot) => {
                let around = self.path(around?).ok()?;
                (around.kind() == Kind::Tree)
                    .then(|| crate::platform::convert::format_dot(*dot).into())
            }
        }
    }

    pub(crate) fn path(&self, handle: Handle) -> Result<&Path, Failure> {
        let known = self.known.get(handle as usize);
        known
            .map(|known| &known.path)
            .ok_or_else(|| Failure::argument("the container does not belong to this document"))
    }

    /// The path of a container, which must be of this kind.
    pub(crate) fn path_of(&self, handle: Handle, kind: Kind) -> Result<&Path, Failure> {
        let path = self.path(handle)?;
        if path.kind() == kind {
            Ok(path)
        } else {
            Err(Failure::argument("the container has a different type"))
        }
    }

    pub(crate) fn parent_of(&self, handle: Handle) -> Option<Handle> {
        self.known.get(handle as usize)?.parent
    }

    pub(crate) fn parent(&self, handle: Handle) -> Result<Handle, Failure> {
        self.parent_of(handle)
            .ok_or_else(|| Failure::argument("the container has no parent"))
    }

    /// The handle of the container at `path`, if the TypeScript wrapper has been given that handle.
    pub(crate) fn described(&self, path: &Path) -> Option<Handle> {
        let mut at = None;
        for step in path.segments() {
            at = Some(*self.children(at).get(step)?);
        }
        at.filter(|&handle| self.known[handle as usize].described)
    }

    /// The handle of the text that a remote keystroke changes, if the TypeScript wrapper has been given that handle.
    pub(crate) fn keystroke_target(&mut self, stroke: &TextDelta<'_>) -> Option<Handle> {
        let is_in = |last: &Handle| stroke.is_in(&self.known[*last as usize].path);
        if self
            .keystroke_target
            .as_ref()
            .is_none_or(|last| !is_in(last))
        {
            self.keystroke_target = self.described(&stroke.path());
        }
        self.keystroke_target
    }

    /// Describes a container to the TypeScript wrapper: `[kind, parent's handle or -1, key or undefined]`.
    pub(crate) fn describe(&mut self, handle: Handle) -> Result<Array, Failure> {
        if let Some(known) = self.known.get_mut(handle as usize) {
            known.described = true;
        }
        let path = self.path(handle)?;
        let parent = self.parent(handle).ok();
        let step = path.segments().last();
        let key = step.and_then(|step| self.key_of(parent, step));
        Ok(Array::of3(
            &f64::from(number(path.kind())).into(),
            &parent.map_or(-1.0, f64::from).into(),
            &key.unwrap_or_default(),
        ))
    }
}

/// The number that represents a container kind in JavaScript.
pub(crate) fn number(kind: Kind) -> u8 {
    match kind {
        Kind::Map => 0,
        Kind::List => 1,
        Kind::Text => 2,
        Kind::Set => 3,
        Kind::Counter => 4,
        Kind::Tree => 5,
    }
}

/// Converts a number from JavaScript to a container kind.
pub(crate) fn kind(number: u8) -> Result<Kind, Failure> {
    Kind::ALL
        .into_iter()
        .find(|&kind| self::number(kind) == number)
        .ok_or_else(|| Failure::argument("unknown container type"))
}
