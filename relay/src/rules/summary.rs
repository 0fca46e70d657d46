//! The `summary` of a `[[documents]]` table, which names the roots that make up a document's fields.

use std::collections::BTreeSet;

use driftwood_sync::{DocumentName, FieldSelector};
use serde_json::json;

use super::{Pattern, Rules};

pub(super) struct Summary {
    pub(super) names: Pattern,
    pub(super) roots: BTreeSet<String>,
}

/// The roots that make up one document's fields.
#[derive(Default)]
pub(crate) struct Selection<'a>(pub(crate) BTreeSet<&'a str>);

impl Selection<'_> {
    /// The checksum is stored. It is 0 only if no root is selected.
    pub(crate) fn checksum(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for root in &self.0 {
            hasher.update(root.as_bytes());
            hasher.update(&[0xff]);
        }
        hasher.finalize().max((!self.0.is_empty()).into())
    }
}

impl Rules {
    pub(crate) fn selection(&self, name: &DocumentName) -> Selection<'_> {
        let summaries = self.summaries.iter();
        let matches = summaries.filter(|it| it.names.captures(name.as_str()).is_some());
        let roots = matches.flat_map(|it| &it.roots);
        Selection(roots.map(String::as_str).collect())
    }

    /// A checksum of all summaries.
    pub(crate) fn summaries_checksum(&self) -> u32 {
        crc32fast::hash(self.describe("").unwrap_or_default().as_bytes())
    }
}

impl FieldSelector for Rules {
    fn describe(&self, prefix: &str) -> Option<String> {
        let summaries = self.summaries.iter().filter(|it| it.names.overlaps(prefix));
        let pairs: Vec<_> = summaries.map(|it| (it.names.regex(), &it.roots)).collect();
        (!pairs.is_empty()).then(|| json!(pairs).to_string())
    }
}
