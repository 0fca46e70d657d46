//! Write rules: the JSON Schemas and CEL conditions of `--rules`, and their verdict on one change.
//!
//! This module works on a merged document. The event loop's `judge` decides when that happens, and on which thread.

mod condition;
mod file;
mod paths;
mod pattern;
mod schema;
mod summary;
mod verdict;
mod view;

use std::fmt;
use std::sync::Arc;

use driftwood_crdt::{Value, ValueMap};
use driftwood_sync::{DocumentName, RuledNames};
use serde::Deserialize;

use self::condition::Condition;
pub(crate) use self::file::RulesFile;
#[cfg(any(test, feature = "simulation"))]
pub(crate) use self::file::{Read, parse};
use self::pattern::Pattern;
use self::schema::Schema;
pub(crate) use self::summary::Selection;
use self::summary::Summary;
pub(crate) use self::verdict::{Budget, Objection, Plan};

/// The claims of a token, as a map.
pub(crate) type Claims = Arc<Value>;

/// The claims of a writer on a relay without authentication.
pub(crate) fn no_claims() -> Claims {
    Arc::new(Value::Map(ValueMap::new()))
}

/// The content of a rules file.
#[derive(Default)]
pub(crate) struct Rules {
    sections: Vec<Arc<Section>>,
    summaries: Vec<Summary>,
}

/// A `[[documents]]` table with a schema or a rule.
struct Section {
    names: Pattern,
    schema: Option<Schema>,
    rules: Vec<Rule>,
}

struct Rule {
    on: Vec<Action>,
    allow: Condition,
    message: String,
    /// The line of `allow` in the file.
    line: usize,
}

/// What a change does to its document. One change can have several actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Create,
    Update,
    Delete,
    Restore,
}

impl Rules {
    /// Returns the rules of one document; `None` if no pattern matches its name.
    pub(crate) fn plan(&self, name: &DocumentName) -> Option<Plan> {
        let sections = self.sections.iter();
        let matches =
            sections.filter_map(|it| Some((Arc::clone(it), it.names.captures(name.as_str())?)));
        Plan::new(name, matches.collect())
    }

    /// Whether a condition depends on the writer's token.
    pub(crate) fn reads_claims(&self) -> bool {
        let mut rules = self.sections.iter().flat_map(|it| &it.rules);
        rules.any(|it| it.allow.reads_claims())
    }
}

impl RuledNames for Rules {
    fn covers(&self, name: &DocumentName) -> bool {
        (self.sections.iter()).any(|it| it.names.captures(name.as_str()).is_some())
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").finish_non_exhaustive()
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sections = self.sections.iter();
        let schemas = sections.clone().filter(|it| it.schema.is_some()).count();
        let rules: usize = sections.map(|it| it.rules.len()).sum();
        let patterns = self.sections.len();
        write!(
            f,
            "patterns: {patterns}, schemas: {schemas}, rules: {rules}"
        )?;
        match self.summaries.len() {
            0 => Ok(()),
            summaries => write!(f, ", summaries: {summaries}"),
        }
    }
}

#[cfg(test)]
mod tests;
