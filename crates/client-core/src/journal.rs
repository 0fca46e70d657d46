//! Keeps a document's journal in step with the document, and reverts a document to a past version.
//!
//! A shell stores the journal as one record: when a version is named, after an erasure and on close. The deltas that the stored
//! journal lacks are still in the document's log, whichever tab or process stored them. A shell adds them to the journal when
//! it reads the journal, and before it compacts the log. Changes that are in neither become one version.
//!
//! A shell that is the only writer of a journal keeps it in memory, with [`resume`] and [`record`]. A shell that shares the
//! stored journal with other processes keeps only a [`Backlog`], and [adds](extend) it to the stored journal under a lock.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::{
    Changes, Delta, Doc, EditError, Journal, JournalError, LoadError, MergeError, Replay,
    VersionVector,
};

use crate::refused::NewCopy;

/// The number of deltas in a [`Backlog`] at which a short journal is stored.
const BACKLOG_MIN: usize = 1_024;

/// Continues a stored journal with the encoded deltas of the document's `log`, or starts a new one. If the stored one is damaged, the error is returned with a new journal.
///
/// # Errors
/// If a later version stored the journal. It must not be overwritten.
pub fn resume(
    stored: Option<&[u8]>,
    log: &[&[u8]],
    doc: &Doc,
) -> Result<(Journal, Option<JournalError>), JournalError> {
    resume_from(stored, None, log, doc)
}

/// Like [`resume`], for a document that has merged its stored copy. `own` is its journal from before that merge. The result has
/// its versions and names too.
///
/// # Errors
/// See [`resume`].
pub fn resume_from(
    stored: Option<&[u8]>,
    own: Option<Journal>,
    log: &[&[u8]],
    doc: &Doc,
) -> Result<(Journal, Option<JournalError>), JournalError> {
    let loaded = stored.map(|bytes| {
        let mut journal = Journal::from_bytes(bytes)?;
        if let Some(own) = &own {
            journal.merge(own, doc)?;
        }
        extend(journal, log, doc)
    });
    match loaded {
        Some(Ok(journal)) => Ok((journal, None)),
        Some(Err(error @ JournalError::FormatTooNew { .. })) => Err(error),
        other => {
            let own = own.and_then(|it| extend(it, log, doc).ok());
            let journal = own.unwrap_or_else(|| Journal::new(doc));
            Ok((journal, other.and_then(Result::err)))
        }
    }
}

/// Returns the journal of a copy that has lost a refused commit. It keeps the stored versions from before that commit.
pub fn restart(stored: Option<&[u8]>, new: &NewCopy) -> Journal {
    let mut doc = new.base.clone();
    for commit in &new.commits {
        let _it_was_merged_before = doc.merge_without_events(commit);
    }
    let total = || Replay::new(new.base.version(), new.plan.refused, 0);
    let replay = Replay::decode(&new.plan.replay).unwrap_or_else(|_| total());
    match stored.map(Journal::from_bytes) {
        Some(Ok(journal)) => journal.after_replay(&replay, &doc),
        _ => Journal::new(&doc),
    }
}

/// Decodes a stored journal and [extends](extend) it.
///
/// # Errors
/// If the stored journal is damaged, has a newer format, or conflicts with the document.
pub fn load(stored: &[u8], deltas: &[&[u8]], doc: &Doc) -> Result<Journal, JournalError> {
    extend(Journal::from_bytes(stored)?, deltas, doc)
}

/// Records each of the encoded `deltas` that `doc` has as a version. They may be in any order. The changes of `doc` that are
/// still missing after that become one more version. An empty journal first takes a snapshot that is among them.
///
/// # Errors
/// If the journal conflicts with the document.
pub fn extend(mut journal: Journal, deltas: &[&[u8]], doc: &Doc) -> Result<Journal, JournalError> {
    // A first download is stored as a snapshot, and all later deltas depend on it.
    if journal.version().is_empty() {
        let mut snapshots = deltas
            .iter()
            .filter_map(|it| Doc::load(doc.replica(), it).ok());
        if let Some(first) = snapshots.find(|it| doc.version().includes(it.version())) {
            let _the_document_has_the_changes_too = journal.catch_up(&first);
        }
    }
    let mut waiting = VecDeque::new();
    for bytes in deltas {
        let span = Delta::span(bytes).ok();
        let is_new = |(from, to): &_| doc.version().includes(to) && !journal.has_delta(from, to);
        waiting.extend(span.filter(is_new).map(|(from, to)| (from, to, *bytes)));
    }
    if !waiting.is_empty() {
        let mut version = journal.version().clone();
        let ordered = std::iter::from_fn(|| {
            let (_, to, bytes) = waiting.remove(next_delta(&waiting, &version)?)?;
            version.merge(&to);
            Some(bytes)
        });
        // After a failure, the changes come from the document.
        let _ = journal.record_all(ordered.filter_map(|it| Delta::decode(it).ok()), doc);
    }
    journal.catch_up(doc)?;
    Ok(journal)
}

/// The versions from and to which an encoded delta leads, and that delta.
type Span<'a> = (VersionVector, VersionVector, &'a [u8]);

/// Chooses the delta to record after `version`: the first whose dependencies are recorded, which keeps the given order wherever
/// it is causal. A delta that it contains goes before it, so that the journal stores those changes once.
fn next_delta(waiting: &VecDeque<Span<'_>>, version: &VersionVector) -> Option<usize> {
    let mut chosen: Option<(usize, VersionVector)> = None;
    for (index, (from, to, _)) in waiting.iter().enumerate() {
        let is_within = chosen.as_ref().is_none_or(|(_, it)| it.includes(to));
        if is_within && version.includes(from) {
            let mut reached = version.clone();
            reached.merge(to);
            chosen = Some((index, reached));
        }
    }
    chosen.map(|(index, _)| index)
}

/// Records a delta that `doc` has applied. Returns whether the journal must be stored now, because the stored one may hold
/// content that was erased.
pub fn record(journal: &mut Journal, delta: &Delta, doc: &Doc) -> bool {
    if let Ok(is_new) = journal.record(delta) {
        return is_new && delta.erases();
    }
    if journal.catch_up(doc).is_err() {
        *journal = Journal::new(doc);
    }
    true
}

/// The encoded deltas that a document has applied since its journal was last stored, in order.
#[derive(Debug, Default)]
pub struct Backlog {
    deltas: Vec<Arc<[u8]>>,
    /// Whether one of the deltas erases content.
    erases: bool,
    /// The number of versions in the stored journal.
    stored_versions: usize,
}

impl Backlog {
    /// Adds a valid delta that the document has applied.
    pub fn push(&mut self, delta: Arc<[u8]>) {
        self.erases |= Delta::is_erasing(&delta);
        self.deltas.push(delta);
    }

    /// Returns the deltas, for [`extend`].
    pub fn deltas(&self) -> &[Arc<[u8]>] {
        &self.deltas
    }

    /// Returns whether the journal must be stored now, because content was erased or the backlog is long. Storing rewrites
    /// the whole journal, so a longer journal waits for a longer backlog.
    pub fn is_due(&self) -> bool {
        self.erases || self.deltas.len() >= BACKLOG_MIN.max(self.stored_versions / 4)
    }

    /// Drops the first `count` deltas, after `journal` was stored with them.
    pub fn set_stored(&mut self, count: usize, journal: &Journal) {
        self.deltas.drain(..count.min(self.deltas.len()));
        self.erases = self.deltas.iter().any(|delta| Delta::is_erasing(delta));
        self.stored_versions = journal.versions().count();
    }
}

/// Why [`revert`] failed.
#[derive(Debug)]
pub enum RevertError {
    /// The edit would exceed a limit.
    Edit(EditError),
    /// The document could not be copied.
    Load(LoadError),
    /// The edit of the copy could not be merged into the document.
    Merge(MergeError),
}

/// Restores the content of `past` with one new edit, and returns that edit's delta and change events. `doc` must have no
/// uncommitted changes.
///
/// # Errors
/// See [`RevertError`]. The document is then unchanged.
pub fn revert(doc: &mut Doc, past: &Doc, now_ms: u64) -> Result<(Delta, Changes), RevertError> {
    // Editing a copy makes the revert atomic. Saving and loading needs less WebAssembly code than cloning.
    let mut copy = Doc::load(doc.replica(), &doc.save()).map_err(RevertError::Load)?;
    let delta = copy.revert_to(past, now_ms).map_err(RevertError::Edit)?;
    let changes = doc.merge(&delta).map_err(RevertError::Merge)?;
    Ok((delta, changes))
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::{Edit, ReplicaId};

    use super::*;

    fn new_doc(id: u64) -> Doc {
        Doc::new(ReplicaId::new(id))
    }

    fn commit(doc: &mut Doc, write: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>) -> Delta {
        let mut edit = doc.edit(1);
        write(&mut edit).unwrap();
        edit.commit()
    }

    fn insert(doc: &mut Doc, at: usize, text: &str) -> Delta {
        commit(doc, |edit| edit.text("body").insert(at, text))
    }

    fn erase(doc: &mut Doc) -> Delta {
        commit(doc, |edit| edit.text("body").erase(0..1))
    }

    fn encoded(delta: &Delta) -> Arc<[u8]> {
        delta.encode().into()
    }

    /// Returns the text at each recorded version.
    fn bodies(journal: &Journal) -> Vec<String> {
        let states = journal.versions().map(|it| journal.at(&it).unwrap());
        states.map(|doc| doc.text("body").to_string()).collect()
    }

    #[test]
    fn a_new_journal_starts_at_the_current_content() {
        let mut doc = new_doc(1);
        insert(&mut doc, 0, "a");
        let (journal, error) = resume(None, &[], &doc).unwrap();
        assert_eq!(bodies(&journal), ["a"]);
        assert_eq!(error, None);
    }

    #[test]
    fn changes_that_are_neither_in_the_stored_journal_nor_in_the_log_become_one_version() {
        let mut doc = new_doc(1);
        let stored = Journal::new(&doc).to_bytes();
        insert(&mut doc, 0, "a");
        insert(&mut doc, 1, "b");
        assert_eq!(
            bodies(&resume(Some(&stored), &[], &doc).unwrap().0),
            ["", "ab"]
        );
    }

    #[test]
    fn each_delta_of_an_unordered_log_becomes_a_version_if_the_document_has_it() {
        let mut doc = new_doc(1);
        let stored = Journal::new(&doc).to_bytes();
        let [a, b, c] = ["a", "b", "c"].map(|text| insert(&mut doc, 0, text).encode());
        let ahead = insert(&mut doc.clone(), 0, "d").encode();
        let log: [&[u8]; 6] = [&c, &ahead, b"damaged", &a, &b, &a];
        let (journal, error) = resume(Some(&stored), &log, &doc).unwrap();
        assert_eq!(bodies(&journal), ["", "a", "ba", "cba"]);
        assert_eq!(error, None);
    }

    #[test]
    fn a_delta_that_another_one_contains_keeps_its_version() {
        let mut doc = new_doc(1);
        let stored = Journal::new(&doc).to_bytes();
        let first = insert(&mut doc, 0, "a").encode();
        insert(&mut doc, 1, "b");
        let both = doc.whole().encode();
        let (journal, _) = resume(Some(&stored), &[&both, &first], &doc).unwrap();
        assert_eq!(bodies(&journal), ["", "a", "ab"]);
    }

    #[test]
    fn a_delta_that_two_others_contain_together_keeps_its_version() {
        let (mut doc, mut other) = (new_doc(1), new_doc(2));
        let stored = Journal::new(&doc).to_bytes();
        let own = insert(&mut doc, 0, "a").encode();
        doc.merge(&insert(&mut other, 0, "b")).unwrap();
        let (both, shown) = (doc.whole().encode(), doc.clone());
        doc.merge(&insert(&mut other, 1, "c")).unwrap();
        let mut log: [&[u8]; 3] = [&other.whole().encode(), &both, &own];
        for turn in 0..6 {
            log.swap(turn % 2, turn % 2 + 1);
            let past = load(&stored, &log, &doc)
                .unwrap()
                .at(shown.version())
                .unwrap();
            assert_eq!(
                past.text("body").to_string(),
                shown.text("body").to_string()
            );
        }
    }

    #[test]
    fn a_version_stays_readable_if_a_later_delta_that_repeats_part_of_it_is_recorded_first() {
        let mut doc = new_doc(1);
        let stored = Journal::new(&doc).to_bytes();
        insert(&mut doc, 0, "a");
        let [mut second, mut third] =
            [2, 3].map(|id| Doc::load(ReplicaId::new(id), &doc.save()).unwrap());
        insert(&mut doc, 1, "b");
        let first = doc.whole().encode();
        let dependent = insert(&mut second, 0, "c");
        doc.merge(&dependent).unwrap();
        let shown = doc.version().clone();
        insert(&mut third, 0, "d");
        doc.merge(&third.whole()).unwrap();
        let log: [&[u8]; 3] = [&third.whole().encode(), &dependent.encode(), &first];
        let (journal, _) = resume(Some(&stored), &log, &doc).unwrap();
        assert_eq!(journal.at(&shown).unwrap().text("body").to_string(), "cab");
    }

    #[test]
    fn content_that_a_later_delta_of_the_log_erases_is_not_recorded() {
        let mut doc = new_doc(1);
        let stored = Journal::new(&doc).to_bytes();
        let (written, erasure) = (insert(&mut doc, 0, "ab").encode(), erase(&mut doc).encode());
        let journal = load(&stored, &[&erasure, &written], &doc).unwrap();
        assert_eq!(bodies(&journal), ["", "b", "b"]);
    }

    #[test]
    fn a_journal_in_memory_joins_the_stored_one_and_its_log() {
        let (mut disk, mut doc) = (new_doc(1), new_doc(2));
        let (stored, mut own) = (Journal::new(&disk).to_bytes(), Journal::new(&doc));
        let log = ["a", "b"].map(|text| insert(&mut disk, 0, text).encode());
        own.record(&insert(&mut doc, 0, "m")).unwrap();
        own.name("draft", 0).unwrap();
        let first = Delta::span(&log[0]).unwrap().1;
        doc.merge(&disk.whole()).unwrap();
        for stored in [Some(&*stored), None, Some(b"damaged")] {
            let log = [&*log[1], &*log[0]];
            let (journal, _) = resume_from(stored, Some(own.clone()), &log, &doc).unwrap();
            let body = |version| journal.at(version).unwrap().text("body").to_string();
            assert_eq!(body(&journal.names()[0].version), "m");
            assert_eq!([body(&first), body(disk.version())], ["a", "ba"]);
        }
    }

    #[test]
    fn resuming_a_damaged_journal_returns_the_error_and_a_new_journal() {
        let mut doc = new_doc(1);
        let mut stored = Journal::new(&doc).to_bytes();
        stored.push(0);
        insert(&mut doc, 0, "a");
        let (journal, error) = resume(Some(&stored), &[], &doc).unwrap();
        assert_eq!(bodies(&journal), ["a"]);
        assert_eq!(error, Some(JournalError::Damaged));
    }

    #[test]
    fn a_journal_in_a_newer_format_is_not_replaced() {
        let doc = new_doc(1);
        let mut stored = Journal::new(&doc).to_bytes();
        stored[4] += 1;
        assert!(matches!(
            resume(Some(&stored), &[], &doc),
            Err(JournalError::FormatTooNew { .. })
        ));
    }

    #[test]
    fn recording_asks_for_storage_after_a_new_erasure_but_not_after_an_edit() {
        let mut doc = new_doc(1);
        let mut journal = Journal::new(&doc);
        assert!(!record(&mut journal, &insert(&mut doc, 0, "ab"), &doc));
        let erasure = erase(&mut doc);
        assert!(record(&mut journal, &erasure, &doc));
        assert!(!record(&mut journal, &erasure, &doc));
        assert_eq!(bodies(&journal), ["", "b", "b"]);
    }

    #[test]
    fn recording_after_a_missed_delta_catches_up_and_asks_for_storage() {
        let mut doc = new_doc(1);
        let mut journal = Journal::new(&doc);
        insert(&mut doc, 0, "a");
        assert!(record(&mut journal, &insert(&mut doc, 1, "b"), &doc));
        assert_eq!(bodies(&journal), ["", "ab"]);
    }

    #[test]
    fn loading_skips_recorded_deltas_and_joins_those_after_a_gap() {
        let mut doc = new_doc(1);
        let mut journal = Journal::new(&doc);
        let deltas = ["a", "b", "c", "d", "e"].map(|text| insert(&mut doc, 0, text));
        journal.record(&deltas[0]).unwrap();
        let backlog = [0, 1, 3, 4].map(|index| encoded(&deltas[index]));
        let loaded = load(
            &journal.to_bytes(),
            &backlog.each_ref().map(|it| &**it),
            &doc,
        )
        .unwrap();
        assert_eq!(bodies(&loaded), ["", "a", "ba", "edcba"]);
    }

    #[test]
    fn loading_a_delta_that_needs_collected_tombstones_takes_them_from_the_document() {
        let (mut doc, mut remote) = (new_doc(1), new_doc(2));
        remote.merge(&insert(&mut doc, 0, "abc")).unwrap();
        commit(&mut doc, |edit| edit.text("body").delete(1..3));
        let mut collected = doc.clone();
        assert_eq!(collected.collect_garbage(0, 0, &[]), 2);
        let stored = Journal::new(&collected).to_bytes();
        let delta = insert(&mut remote, 3, "d");
        doc.merge(&delta).unwrap();
        assert_eq!(
            bodies(&load(&stored, &[&encoded(&delta)], &doc).unwrap()),
            ["a", "ad"]
        );
    }

    #[test]
    fn a_backlog_is_due_until_its_erasure_is_stored() {
        let (mut doc, mut backlog) = (new_doc(1), Backlog::default());
        backlog.push(encoded(&insert(&mut doc, 0, "a")));
        assert!(!backlog.is_due());
        backlog.push(encoded(&erase(&mut doc)));
        for is_due in [true, false] {
            backlog.set_stored(1, &Journal::new(&doc));
            assert_eq!(backlog.is_due(), is_due);
        }
    }

    #[test]
    fn a_backlog_is_due_at_1024_deltas_or_a_quarter_of_a_longer_journal() {
        for (versions, limit) in [(1, 1_024), (4_400, 1_100)] {
            let (mut doc, mut backlog) = (new_doc(1), Backlog::default());
            let mut journal = Journal::new(&doc);
            for at in 0..versions - 1 {
                journal.record(&insert(&mut doc, at, "x")).unwrap();
            }
            backlog.set_stored(0, &journal);
            while !backlog.is_due() {
                backlog.push(encoded(&insert(&mut doc, 0, "x")));
            }
            assert_eq!(backlog.deltas().len(), limit);
        }
    }

    #[test]
    fn a_revert_is_one_delta_with_change_events() {
        let mut doc = new_doc(1);
        insert(&mut doc, 0, "old");
        let past = doc.clone();
        commit(&mut doc, |edit| edit.text("body").replace(0..3, "new"));
        let mut remote = doc.clone();
        let (delta, changes) = revert(&mut doc, &past, 2).unwrap();
        assert_eq!(doc.text("body").to_string(), "old");
        assert!(!changes.is_empty() && !doc.has_uncommitted());
        remote.merge(&delta).unwrap();
        assert_eq!(remote.canonical(), doc.canonical());
    }

    #[test]
    fn a_revert_that_exceeds_a_limit_leaves_the_document_unchanged() {
        let (mut doc, mut past) = (new_doc(1), new_doc(9));
        insert(&mut doc, 0, "kept");
        // One replica cannot subtract what three replicas have added.
        for id in 2..5 {
            let delta = commit(&mut new_doc(id), |edit| edit.counter("count").add(1 << 52));
            doc.merge(&delta).unwrap();
        }
        commit(&mut past, |edit| edit.counter("count").add(1));
        let before = doc.canonical();
        assert!(matches!(
            revert(&mut doc, &past, 2),
            Err(RevertError::Edit(_))
        ));
        assert_eq!(doc.canonical(), before);
    }
}
