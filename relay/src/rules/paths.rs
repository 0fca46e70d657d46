//! The notation of paths in `changed`, `touches` and refusals.
//!
//! Dots separate the keys, and `*` stands for an element of a list or a node of a tree. A backslash escapes a dot, an asterisk or
//! itself, so that no key can pass for a path.

use driftwood_crdt::Key;

/// A path in a rule. `None` matches any key or element.
pub(super) struct PathPattern(pub(super) Vec<Option<String>>);

impl PathPattern {
    pub(super) fn parse(text: &str) -> Self {
        let (mut steps, mut key, mut is_escaped) = (Vec::new(), String::new(), false);
        let mut characters = text.chars();
        loop {
            match characters.next() {
                Some('\\') => {
                    is_escaped = true;
                    key.extend(characters.next());
                }
                end @ (Some('.') | None) => {
                    let is_wildcard = !std::mem::take(&mut is_escaped) && key == "*";
                    steps.push((!is_wildcard).then_some(std::mem::take(&mut key)));
                    if end.is_none() {
                        return Self(steps);
                    }
                }
                Some(character) => key.push(character),
            }
        }
    }

    /// Whether a change at `path` is at, above or below this path.
    pub(super) fn meets(&self, path: &[Key]) -> bool {
        self.0.iter().zip(path).all(|pair| match pair {
            (None, _) => true,
            (Some(wanted), Key::Name(name)) => **name == **wanted,
            // A path names no particular element, so an index must not make a guard miss one.
            (Some(wanted), Key::Element(_)) => wanted.parse::<usize>().is_ok(),
        })
    }
}

pub(super) fn format(path: &[Key]) -> String {
    let steps = path.iter().map(|key| match key {
        Key::Name(name) => escape(name),
        Key::Element(_) => "*".to_owned(),
    });
    steps.collect::<Vec<_>>().join(".")
}

pub(super) fn escape(key: &str) -> String {
    let mut escaped = String::with_capacity(key.len());
    for character in key.chars() {
        if matches!(character, '.' | '*' | '\\') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
