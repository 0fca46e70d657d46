//! Name patterns, such as `teams/{team}/issues/*`.

use std::str::FromStr;

use driftwood_crdt::{Value, ValueMap};

/// A placeholder or an inner `*` matches the rest of its path segment. A final `*` matches the rest of the name.
#[derive(Clone)]
pub(super) struct Pattern {
    /// Each placeholder, with the literal text before it. An inner `*` has no name.
    parts: Vec<(String, Option<String>)>,
    tail: String,
    is_prefix: bool,
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("`names` is empty; write a pattern such as `issues/*`".into());
        }
        let mut rest = text.strip_suffix('*').unwrap_or(text);
        let is_prefix = rest.len() < text.len();
        let mut parts: Vec<(String, Option<String>)> = Vec::new();
        while let Some(at) = rest.find(['{', '}', '*']) {
            let (literal, special) = rest.split_at(at);
            let (name, after) = if let Some(after) = special.strip_prefix('*') {
                (None, after)
            } else {
                let braced = special.strip_prefix('{').and_then(|it| it.split_once('}'));
                let (name, after) = braced.filter(|(name, _)| is_identifier(name)).ok_or(
                    "a placeholder is a name of letters, digits and `_` in braces, such as {team}",
                )?;
                if parts.iter().any(|(_, it)| it.as_deref() == Some(name)) {
                    return Err(format!("the pattern has {{{name}}} twice"));
                }
                (Some(name.to_owned()), after)
            };
            if !after.starts_with('/') && (is_prefix || !after.is_empty()) {
                return Err("a placeholder or an inner `*` must end its path segment".into());
            }
            parts.push((literal.to_owned(), name));
            rest = after;
        }
        Ok(Self {
            parts,
            tail: rest.to_owned(),
            is_prefix,
        })
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|it: char| !it.is_ascii_digit())
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
}

impl Pattern {
    /// Returns the map of the placeholders' values, if the name matches. An empty segment matches too, or it would escape the rules.
    pub(super) fn captures(&self, mut name: &str) -> Option<Value> {
        let mut captures = ValueMap::new();
        for (literal, placeholder) in &self.parts {
            let rest = name.strip_prefix(literal)?;
            let value;
            (value, name) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            if let Some(placeholder) = placeholder {
                captures.insert(placeholder.clone(), Value::String(value.to_owned()));
            }
        }
        let rest = name.strip_prefix(&self.tail)?;
        (self.is_prefix || rest.is_empty()).then_some(Value::Map(captures))
    }

    /// Whether some name under a prefix matches.
    pub(super) fn overlaps(&self, mut prefix: &str) -> bool {
        for (literal, _) in &self.parts {
            let Some(rest) = prefix.strip_prefix(literal) else {
                return literal.starts_with(prefix);
            };
            prefix = &rest[rest.find('/').unwrap_or(rest.len())..];
        }
        self.tail.starts_with(prefix) || self.is_prefix && prefix.starts_with(&self.tail)
    }

    /// The source of a JavaScript regular expression that matches the same names under the flag `s`.
    pub(super) fn regex(&self) -> String {
        let escape = |text: &str| -> String {
            let backslash = |it| r"^$\.*+?()[]{}|".contains(it).then_some('\\');
            let escaped = text.chars().map(|it| backslash(it).into_iter().chain([it]));
            escaped.flatten().collect()
        };
        let parts: String = self
            .parts
            .iter()
            .map(|it| escape(&it.0) + "[^/]*")
            .collect();
        let rest = if self.is_prefix { ".*" } else { "" };
        format!("^{parts}{}{rest}$", escape(&self.tail))
    }

    pub(super) fn has_placeholder(&self, name: &str) -> bool {
        (self.parts.iter()).any(|(_, it)| it.as_deref() == Some(name))
    }
}
