//! Containers by number: what crosses to JavaScript instead of a path.

use driftwood_crdt::{Key, Kind, Path, Step, TextStroke};
use js_sys::Array;
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::util::sorted_map::Table;

/// The number of a container of one open document. Numbers are given out once and never taken back:
/// their count is bounded by that of the containers which were ever looked at.
pub(crate) type Handle = u32;

/// The containers that have a number.
#[derive(Default)]
pub(crate) struct Handles {
    known: Vec<Known>,
    roots: Table<Step, Handle>,
    /// The text in which somebody else typed last.
    struck: Option<Handle>,
    /// Whether the face may hold anything that was in the document.
    seen: bool,
}

/// A container with a number.
struct Known {
    path: Path,
    parent: Option<Handle>,
    children: Table<Step, Handle>,
    /// Whether the face has asked about it.
    described: bool,
    /// Whether the face has taken a snapshot of it, with all that is in it.
    taken: bool,
}

impl Handles {
    /// The number of a container, a new one if need be. What it lies in gets one too.
    pub(crate) fn of(&mut self, path: &Path) -> Handle {
        self.down(path.steps())
    }

    fn down(&mut self, steps: &[Step]) -> Handle {
        let mut at = None;
        for step in steps {
            at = Some(self.below(at, step));
        }
        at.expect("a container is at the top or in another")
    }

    fn below(&mut self, parent: Option<Handle>, step: &Step) -> Handle {
        match self.children(parent).get(step) {
            Some(&handle) => handle,
            None => self.add(parent, step),
        }
    }

    /// The number of a container in another of this kind, for the face, which knows of it from then on.
    pub(crate) fn inside(
        &mut self,
        parent: Handle,
        kind: Kind,
        step: &Step,
    ) -> Result<Handle, Failure> {
        self.path_of(parent, kind)?;
        let handle = self.below(Some(parent), step);
        self.known[handle as usize].described = true;
        Ok(handle)
    }

    fn children(&self, parent: Option<Handle>) -> &Table<Step, Handle> {
        parent.map_or(&self.roots, |parent| &self.known[parent as usize].children)
    }

    fn add(&mut self, parent: Option<Handle>, step: &Step) -> Handle {
        let handle =
            Handle::try_from(self.known.len()).expect("memory holds fewer than 2^32 paths");
        let around = parent.map(|parent| &self.known[parent as usize].path);
        let path = around.unwrap_or(&Path::top()).child(step.clone());
        self.known.push(Known {
            path,
            parent,
            children: Table::new(),
            described: false,
            taken: false,
        });
        let children = match parent {
            Some(parent) => &mut self.known[parent as usize].children,
            None => &mut self.roots,
        };
        children.insert(step.clone(), handle);
        handle
    }

    /// Whether any container in this one has a number.
    pub(crate) fn has_children(&self, handle: Handle) -> bool {
        !self.children(Some(handle)).is_empty()
    }

    /// The container in another, if the face knows it.
    pub(crate) fn child(&self, parent: Handle, step: &Step) -> Option<Handle> {
        let handle = *self.children(Some(parent)).get(step)?;
        self.known[handle as usize].described.then_some(handle)
    }

    /// Notes that the face takes a snapshot of a container; whether that is the first.
    pub(crate) fn take_snapshot(&mut self, handle: Handle) -> bool {
        self.see();
        let known = self.known.get_mut(handle as usize);
        known.is_some_and(|known| !std::mem::replace(&mut known.taken, true))
    }

    /// Notes that the face looks at the document, and may remember what it sees.
    pub(crate) fn see(&mut self) {
        self.seen = true;
    }

    /// Whether it ever did.
    pub(crate) fn are_seen(&self) -> bool {
        self.seen
    }

    /// The containers on the way to one, and that itself, as far as they have numbers.
    fn way<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Known> {
        let mut at = None;
        path.steps().iter().map_while(move |step| {
            at = self.children(at).get(step).copied();
            at.map(|handle| &self.known[handle as usize])
        })
    }

    /// Whether the face may have a snapshot in which this container is.
    pub(crate) fn is_taken(&self, path: &Path) -> bool {
        self.way(path).any(|known| known.taken)
    }

    /// What stands for a container that nobody has seen: the one around it that the face knows, or the one at the top, with
    /// the step down from there. `None` for what is known, and for what is at the top.
    pub(crate) fn around_unseen<'p>(&mut self, path: &'p Path) -> Option<(Handle, &'p Step)> {
        if self.is_taken(path) || self.described(path).is_some() {
            return None;
        }
        let known = self.way(path).take_while(|known| known.described).count();
        let step = path.steps().get(known.max(1))?;
        Some((self.down(&path.steps()[..known.max(1)]), step))
    }

    /// How the face names a place in a container: by a key or the id of a node; elements have no names.
    pub(crate) fn key_of(&self, around: Option<Handle>, step: &Step) -> Option<JsValue> {
        match &step.key {
            Key::Name(name) => Some(JsValue::from_str(name)),
            Key::Element(dot) => {
                let around = self.path(around?).ok()?;
                (around.kind() == Kind::Tree)
                    .then(|| crate::platform::convert::format_dot(*dot).into())
            }
        }
    }

    /// The container of a number.
    pub(crate) fn path(&self, handle: Handle) -> Result<&Path, Failure> {
        let known = self.known.get(handle as usize);
        known
            .map(|known| &known.path)
            .ok_or_else(|| Failure::argument("the container does not belong to this document"))
    }

    /// The container of a number, which must be of this kind.
    pub(crate) fn path_of(&self, handle: Handle, kind: Kind) -> Result<&Path, Failure> {
        let path = self.path(handle)?;
        if path.kind() == kind {
            Ok(path)
        } else {
            Err(Failure::argument("the container has a different type"))
        }
    }

    /// The number of what a container lies in.
    pub(crate) fn parent(&self, handle: Handle) -> Result<Handle, Failure> {
        let known = self.known.get(handle as usize);
        known
            .and_then(|known| known.parent)
            .ok_or_else(|| Failure::argument("the container has no parent"))
    }

    /// The number of a container that the face knows.
    pub(crate) fn described(&self, path: &Path) -> Option<Handle> {
        let mut at = None;
        for step in path.steps() {
            at = Some(*self.children(at).get(step)?);
        }
        at.filter(|&handle| self.known[handle as usize].described)
    }

    /// The number of the text of a keystroke, if the face knows it.
    pub(crate) fn struck(&mut self, stroke: &TextStroke<'_>) -> Option<Handle> {
        let is_in = |last: &Handle| stroke.is_in(&self.known[*last as usize].path);
        if self.struck.as_ref().is_none_or(|last| !is_in(last)) {
            self.struck = self.described(&stroke.path());
        }
        self.struck
    }

    /// `[kind, parent or -1, key or undefined]`
    pub(crate) fn describe(&mut self, handle: Handle) -> Result<Array, Failure> {
        if let Some(known) = self.known.get_mut(handle as usize) {
            known.described = true;
        }
        let path = self.path(handle)?;
        let parent = self.parent(handle).ok();
        let step = path.steps().last();
        let key = step.and_then(|step| self.key_of(parent, step));
        Ok(Array::of3(
            &f64::from(number(path.kind())).into(),
            &parent.map_or(-1.0, f64::from).into(),
            &key.unwrap_or_default(),
        ))
    }
}

/// A kind as JavaScript has it.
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

/// A kind from JavaScript.
pub(crate) fn kind(number: u8) -> Result<Kind, Failure> {
    Kind::ALL
        .into_iter()
        .find(|&kind| self::number(kind) == number)
        .ok_or_else(|| Failure::argument("unknown container type"))
}
