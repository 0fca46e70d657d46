//! Merges one change into a document, and decides whether its rules allow it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, Key, MergeError, Value};
use driftwood_net::clock::monotonic;
use driftwood_sync::{DocumentName, Reason, deletion};

use super::condition::{Facts, Failure};
use super::schema::{Schema, json_bytes, non_finite_count};
use super::view::{self, Reads};
use super::{Action, Rule, Section, paths};
use crate::util::json::from_value;

/// A reason has at most this many paths, and this many bytes in its message and in each path.
const PATHS_MAX: usize = 16;
pub(super) const TEXT_BYTES_MAX: usize = 1_000;
const DELETED_TARGET: &str = "This changes something that was deleted meanwhile.";
const NOT_FINITE: &str = "A number must not be infinite or NaN.";

/// The rules of one document.
pub(crate) struct Plan {
    document: DocumentName,
    /// The sections that match, each with the value of `name`.
    sections: Vec<(Arc<Section>, Value)>,
    reads: Reads,
}

/// What one verdict may take.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    /// The time for the evaluation, without the merge.
    pub(crate) time: Duration,
    /// The memory of a JSON tree for a schema.
    pub(crate) json_bytes: u64,
}

/// Why a change is not allowed. Except after `Unmergeable`, the document has the change, and must be dropped.
#[derive(Debug)]
pub(crate) enum Objection {
    Refused(Reason),
    Unmergeable(MergeError),
    /// The evaluation has exceeded the budget's time.
    Slow,
    /// The evaluation would exceed the budget's memory.
    Large,
}

/// A merged change.
struct Change<'a> {
    actions: Vec<Action>,
    before: &'a Value,
    before_json: OnceCell<serde_json::Value>,
    changed: Arc<[Vec<Key>]>,
    claims: &'a Value,
    deadline: Duration,
    json_bytes_max: u64,
}

impl Plan {
    pub(super) fn new(name: &DocumentName, sections: Vec<(Arc<Section>, Value)>) -> Option<Self> {
        let reads = sections.iter().flat_map(|(section, _)| {
            let conditions = section.rules.iter().flat_map(|it| it.allow.reads());
            conditions.chain(section.schema.as_ref().map(|it| &it.reads))
        });
        let reads = reads.fold(Reads::TYPE, Reads::union);
        (!sections.is_empty()).then(|| Self {
            document: name.clone(),
            sections,
            reads,
        })
    }

    /// Merges a delta into `doc`, and checks it. `view` caches what the rules read of `doc`; it must be `None` after any other merge.
    pub(crate) fn judge(
        &self,
        (doc, view): (&mut Doc, &mut Option<Value>),
        (delta, claims): (&Delta, &Value),
        budget: Budget,
    ) -> Result<(), Objection> {
        let version = doc.version();
        if version.includes(delta.to()) {
            return Ok(());
        }
        let (is_new, was_deleted) = (version.is_empty() || is_gone(doc), is_deleted(doc));
        let has_deletion = deletion::adds_deletion(version, delta.to());
        let before = view.get_or_insert_with(|| view::read(doc, &self.reads));
        let footprint = doc.merge_traced(delta).map_err(Objection::Unmergeable)?;
        let after = view::after(doc, &self.reads, before, &footprint.paths);

        let (is_deleted, is_gone) = (is_deleted(doc), is_gone(doc));
        let (deletes, restores) = (is_deleted || has_deletion, was_deleted && !is_deleted);
        // A change without any other action is an update, so that none goes unchecked.
        let updates = !footprint.paths.is_empty() || !deletes && !restores;
        let actions = [
            (Action::Create, is_new && !is_gone),
            (Action::Update, !is_new && !is_gone && updates),
            (Action::Delete, deletes),
            (Action::Restore, restores),
        ];
        let change = Change {
            actions: actions.iter().filter(|it| it.1).map(|it| it.0).collect(),
            before,
            before_json: OnceCell::new(),
            changed: footprint.paths.into(),
            claims,
            deadline: monotonic() + budget.time,
            json_bytes_max: budget.json_bytes,
        };
        let shown = after.as_ref().unwrap_or(before);
        self.check_conditions(&change, shown)?;
        if !is_gone && (is_new || after.is_some()) {
            self.check_schemas(&change, shown)?;
        }
        // A value that loses a conflict appears once the winner is removed, so it is judged as if it had won.
        for round in rounds(&footprint.outvoted) {
            let (mut state, mut differs) = (shown.clone(), false);
            for (path, value) in round {
                if monotonic() > change.deadline {
                    return Err(Objection::Slow);
                }
                differs |= view::substitute(&mut state, (doc, &self.reads), (path, value));
            }
            if differs {
                self.check_conditions(&change, &state)?;
                self.check_schemas(&change, &state)?;
            }
        }
        // The relay no longer has the rest of a deleted record, so it cannot judge the state that an undo would show.
        let unchecked = (footprint.hidden.iter())
            .filter(|(path, kind)| !is_new && self.reads.is_affected(path, *kind))
            .map(|it| paths::format(&it.0));
        let paths = Vec::from_iter(unchecked.take(PATHS_MAX).collect::<BTreeSet<_>>());
        if !paths.is_empty() {
            let message = DELETED_TARGET.into();
            return Err(Objection::Refused(shorten(Reason { message, paths })));
        }
        if let Some(after) = after {
            *view = Some(after);
        }
        Ok(())
    }

    /// Checks a stored document against its schemas. A discarded document has nothing to check.
    pub(crate) fn violation(
        &self,
        doc: &Doc,
        json_bytes_max: u64,
    ) -> Result<Option<Reason>, Objection> {
        if is_gone(doc) {
            return Ok(None);
        }
        let view = view::read(doc, &self.reads);
        if json_bytes(&view) > json_bytes_max {
            return Err(Objection::Large);
        }
        let json = from_value(&view);
        let violation = (self.schemas()).find_map(|it| it.new_violation(&json, || None));
        Ok(violation.map(shorten))
    }

    pub(crate) fn has_schema(&self) -> bool {
        self.schemas().next().is_some()
    }

    fn schemas(&self) -> impl Iterator<Item = &Schema> {
        self.sections.iter().filter_map(|it| it.0.schema.as_ref())
    }

    fn check_conditions(&self, change: &Change<'_>, after: &Value) -> Result<(), Objection> {
        for (section, name) in &self.sections {
            let facts = Facts {
                before: change.before,
                after,
                changed: &change.changed,
                claims: change.claims,
                name,
            };
            let applies = |rule: &&Rule| rule.on.iter().any(|it| change.actions.contains(it));
            for rule in section.rules.iter().filter(applies) {
                match rule.allow.holds(facts, change.deadline) {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(Failure::Late) => return Err(Objection::Slow),
                    Err(Failure::Error(error)) => tracing::info!(
                        document = self.document.as_str(),
                        line = rule.line,
                        error,
                        "a rule could not be evaluated, so it refuses the change"
                    ),
                }
                return Err(Objection::Refused(reason(rule, &change.changed)));
            }
        }
        Ok(())
    }

    fn check_schemas(&self, change: &Change<'_>, after: &Value) -> Result<(), Objection> {
        if !self.has_schema() {
            return Ok(());
        }
        if json_bytes(after) > change.json_bytes_max {
            return Err(Objection::Large);
        }
        let non_finite = non_finite_count(after);
        if non_finite > 0 && non_finite > non_finite_count(change.before) {
            let (message, paths) = (NOT_FINITE.into(), Vec::new());
            return Err(Objection::Refused(Reason { message, paths }));
        }
        let after = from_value(after);
        let before = || {
            let is_new = change.actions.contains(&Action::Create);
            // A state that is too large to check excuses nothing.
            (!is_new && json_bytes(change.before) <= change.json_bytes_max)
                .then(|| change.before_json.get_or_init(|| from_value(change.before)))
        };
        let violation = (self.schemas()).find_map(|it| it.new_violation(&after, before));
        violation.map_or(Ok(()), |it| Err(Objection::Refused(shorten(it))))
    }
}

fn is_deleted(doc: &Doc) -> bool {
    deletion::is_deleted(doc.version())
}

/// Whether a document is discarded, and has no content.
fn is_gone(doc: &Doc) -> bool {
    deletion::is_discarded(doc.version()) && doc.root().is_empty()
}

/// Groups outvoted values so that those of one group can all show at once.
fn rounds(outvoted: &[(Vec<Key>, Value)]) -> impl Iterator<Item = Vec<&(Vec<Key>, Value)>> {
    let (mut rivals, mut rounds) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for entry in outvoted {
        let rank: &mut usize = rivals.entry(&entry.0).or_default();
        *rank += 1;
        let round = (entry.0.len(), *rank);
        rounds.entry(round).or_default().push(entry);
    }
    rounds.into_values()
}

/// Names the changed paths that the rule mentions, or else all.
fn reason(rule: &Rule, changed: &[Vec<Key>]) -> Reason {
    let mentions_any = changed.iter().any(|it| rule.allow.mentions(it));
    let paths = (changed.iter()).filter(|it| !mentions_any || rule.allow.mentions(it));
    let paths: BTreeSet<String> = paths.take(PATHS_MAX).map(|it| paths::format(it)).collect();
    shorten(Reason {
        message: rule.message.clone(),
        paths: paths.into_iter().collect(),
    })
}

fn shorten(mut reason: Reason) -> Reason {
    reason.paths.retain(|it| !it.is_empty());
    reason.paths.truncate(PATHS_MAX);
    for text in reason.paths.iter_mut().chain([&mut reason.message]) {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    }
    reason
}
