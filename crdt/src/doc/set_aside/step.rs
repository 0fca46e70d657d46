//! One change of work that is set aside, and its description.

use crate::container::{names_dots, push_dot};
use crate::doc::replay::Renumbering;
use crate::model::{Anchor, Dot, DotRun, DotSet, Key, Kind, Path, Value, ValueMap};

/// What a step does in its container. A retry makes the steps up to [`Self::Remove`] first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Verb {
    /// Deletes a map key.
    Delete,
    /// Removes characters, an element or a tree node.
    Remove,
    /// Sets a map key to a value or an empty container.
    Set,
    /// Inserts characters, an element or a tree node.
    Insert,
    Move,
    Format,
    /// Adds `value` to a counter.
    Add,
    /// Brings the share of the replica of `dots` in a counter to `range[0] - range[1]`. `value` is the amount if that is known.
    Reach,
}

impl Verb {
    pub(super) const ALL: [Self; 8] = [
        Self::Delete,
        Self::Remove,
        Self::Set,
        Self::Insert,
        Self::Move,
        Self::Format,
        Self::Add,
        Self::Reach,
    ];
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) path: Path,
    /// The path as an app sees it, with indexes in lists.
    pub(super) shown: Value,
    pub(super) verb: Verb,
    /// A dot of the work. A document that has it does not need the step.
    pub(super) by: Dot,
    /// The content that the step writes, moves or removes.
    pub(super) dots: DotRun,
    /// The map key, the mark's name or the inserted characters.
    pub(super) text: String,
    pub(super) value: Value,
    /// The kind of the container that the step creates.
    pub(super) child: Option<Kind>,
    /// The ends of a mark. Otherwise the left neighbour, and a tree node's parent.
    pub(super) anchors: [Anchor; 2],
    /// The offsets at the time when the work was set aside.
    pub(super) range: [u64; 2],
}

pub(super) fn id_of(dot: Dot) -> Value {
    let mut id = String::new();
    push_dot(&mut id, dot);
    Value::String(id)
}

impl Step {
    pub(super) fn inserts_text(&self) -> bool {
        self.verb == Verb::Insert && self.path.kind() == Kind::Text
    }

    pub(super) fn renumber(&mut self, numbers: &mut Renumbering<'_>) {
        let mut segments = self.path.segments().to_vec();
        for it in &mut segments {
            numbers.key(&mut it.key);
        }
        self.path = Path::from_segments(segments);
        numbers.value(&mut self.shown, false);
        numbers.value(
            &mut self.value,
            self.verb == Verb::Format && names_dots(&self.text),
        );
        self.anchors
            .iter_mut()
            .for_each(|it| numbers.dot(it.at.as_mut()));
        numbers.dot(Some(&mut self.dots.start));
        if let Some(key) = numbers
            .id(&self.text)
            .filter(|_| self.path.kind() == Kind::Map)
        {
            self.text = key;
        }
    }

    fn is_inside(&self, elements: &DotSet) -> bool {
        let mut keys = self.path.segments().iter().map(|it| &it.key);
        keys.any(|it| matches!(it, Key::Element(dot) if elements.contains(*dot)))
    }

    pub(super) fn is_erased_by(&self, erased: &DotSet) -> bool {
        let is_write = !matches!(self.verb, Verb::Delete | Verb::Remove) && !self.inserts_text();
        erased.parts_in(self.dots).next().is_some()
            || is_write && erased.contains(self.by)
            || self.is_inside(erased)
    }

    /// Returns the written value. A container is empty at first.
    fn initial_value(&self) -> Value {
        match self.child {
            None => self.value.clone(),
            Some(Kind::Map) => Value::Map(ValueMap::new()),
            Some(Kind::Text) => Value::String(String::new()),
            Some(Kind::Counter) => Value::Int(0),
            Some(Kind::List | Kind::Set | Kind::Tree) => Value::List(Vec::new()),
        }
    }
}

/// Returns the steps without the erased content.
pub(super) fn without_erased(steps: &[Step], erased: &DotSet) -> Vec<Step> {
    let mut kept = Vec::new();
    for step in steps {
        if !step.is_erased_by(erased) {
            kept.push(step.clone());
        } else if step.inserts_text() && !step.is_inside(erased) {
            let (mut part, mut chars) = (step.clone(), step.text.chars());
            let mut next = step.dots.start.seq;
            part.text = String::new();
            part.range[1] = part.range[0];
            for dots in DotSet::from_iter([step.dots]).difference(erased).runs() {
                let skipped = dots.start.seq - std::mem::replace(&mut next, dots.end());
                let text = chars
                    .by_ref()
                    .skip(skipped as usize)
                    .take(dots.len as usize);
                (part.dots, part.text) = (dots, text.collect());
                let len = part.text.encode_utf16().count() as u64;
                part.range = [part.range[1], part.range[1].saturating_add(len)];
                kept.push(part.clone());
                part.anchors[0] = Anchor::after(Some(dots.start.plus(dots.len - 1)));
            }
        }
    }
    kept
}

/// Describes the steps in the form of a history's differences.
pub(super) fn describe(steps: &[Step]) -> Value {
    let mut changes = Vec::new();
    // Characters that were typed or deleted one by one make a single change.
    let continues = |a: &Step, b: &Step| {
        (a.inserts_text() || a.verb == Verb::Remove && a.path.kind() != Kind::Tree)
            && (a.verb, a.range[1], &a.path) == (b.verb, b.range[0], &b.path)
    };
    for group in steps.chunk_by(continues) {
        let (step, mut change) = (&group[0], ValueMap::new());
        let kind = step.path.kind();
        let (mut text, mut count) = (String::new(), 0u64);
        for part in group {
            text.push_str(&part.text);
            count = count.saturating_add(part.dots.len);
        }
        let number = |it: u64| Value::Int(it.cast_signed());
        let mut put = |name: &str, value: Value| drop(change.insert(name.into(), value));
        put("path", step.shown.clone());
        put(
            "container",
            ["map", "list", "text", "set", "counter", "tree"][kind as usize].into(),
        );
        let verbs = [
            "delete", "remove", "set", "insert", "moveTo", "format", "add", "add",
        ];
        put("kind", verbs[step.verb as usize].into());
        let is_node = kind == Kind::Tree;
        if is_node || step.verb == Verb::Move {
            put("id", id_of(step.dots.start));
        }
        if matches!(kind, Kind::Text | Kind::List) || is_node && step.verb != Verb::Remove {
            put("start", number(step.range[0]));
        }
        match step.verb {
            Verb::Delete => put("key", text.into()),
            Verb::Set => {
                put("key", text.into());
                put("value", step.initial_value());
            }
            Verb::Remove if !is_node => put("count", number(count)),
            Verb::Insert | Verb::Move if is_node => {
                put("parent", step.anchors[1].at.map_or(Value::Null, id_of));
            }
            Verb::Insert if kind == Kind::Text => put("value", text.into()),
            Verb::Insert => put("value", Value::List(vec![step.initial_value()])),
            Verb::Format => {
                put("end", number(step.range[1]));
                put("name", text.into());
                put("value", step.value.clone());
            }
            Verb::Add | Verb::Reach if step.value != Value::Null => {
                put("value", step.value.clone());
            }
            _ => {}
        }
        if step.verb == Verb::Move {
            let mut from = ValueMap::new();
            for name in ["container", "id", "path"] {
                from.insert(name.into(), change.get(name).cloned().unwrap_or_default());
            }
            from.insert("kind".into(), "moveFrom".into());
            changes.push(Value::Map(from));
        }
        changes.push(Value::Map(change));
    }
    Value::List(changes)
}
