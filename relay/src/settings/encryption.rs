//! Parses `--plain-prefix`, which decides the names that belong to encrypted documents.

use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{Node, Scope};

/// How to keep using a plain document that has a reserved name.
pub(crate) const PLAIN_REMEDY: &str = "start every relay with --plain-prefix PREFIX, and open the document with the client option `plain`";

/// The reserved names, except those under a `--plain-prefix`.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncryptedNames {
    plain_prefixes: Vec<String>,
}

impl EncryptedNames {
    pub(crate) fn parse(plain_prefixes: &[String]) -> Result<Self, String> {
        let is_invalid = |it: &&String| it.is_empty() || it.contains(['*', '{']);
        match plain_prefixes.iter().find(is_invalid) {
            Some(text) => Err(format!(
                "`{text}`: write the start of a name, such as `old.e2ee/`"
            )),
            None => Ok(Self {
                plain_prefixes: plain_prefixes.to_vec(),
            }),
        }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        is_reserved(name) && !self.plain_prefixes.iter().any(|it| name.starts_with(it))
    }

    /// Makes a node treat the same names as encrypted.
    pub(crate) fn apply_to(&self, node: &mut Node) {
        for prefix in &self.plain_prefixes {
            node.allow_plain(Scope::Prefix(prefix.as_str().into()));
        }
    }
}
