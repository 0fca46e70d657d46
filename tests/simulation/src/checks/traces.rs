//! Checks that no row of a device keeps erased content or a removed copy.

use driftwood_client_core::storage::record::{self, Kind as RecordKind};
use driftwood_crdt::{Delta, Doc, Journal, ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use crate::secrets;
use crate::story::User;
use crate::violation::Kind;
use crate::world::World;

/// Longer content may be entropy-coded. A search then misses its secrets, and finds others by chance.
const SEARCHABLE_BYTES_MAX: usize = 1_024;

/// Returns whether a record may have a secret that `version` has erased. A long delta counts unless one of the `current`
/// records repeats it, because those are searched by their content.
fn has_secret(record: &[u8], letter: char, version: &VersionVector, current: &[&Vec<u8>]) -> bool {
    match record::decode(record).expect("no story damages a record") {
        (RecordKind::Snapshot, saved) => {
            let doc = Doc::load(ReplicaId::new(0), saved).expect("a stored snapshot loads");
            let whole = doc.encode_whole();
            secrets::all(&doc).contains(&letter)
                || whole.len() <= SEARCHABLE_BYTES_MAX && secrets::is_in(&whole, letter)
        }
        (RecordKind::Journal, bytes) => {
            let journal = Journal::from_bytes(bytes).expect("a stored journal loads");
            let mut states = journal.versions().filter_map(|it| journal.at(&it).ok());
            states.any(|it| secrets::all(&it).contains(&letter))
        }
        (_, delta) if delta.len() > SEARCHABLE_BYTES_MAX => {
            let repeats = |it: &&Vec<u8>| it.windows(delta.len()).any(|it| it == delta);
            Delta::span(delta).is_ok_and(|(_, to)| version.includes(&to))
                && !current.iter().any(repeats)
        }
        (_, delta) => secrets::is_in(delta, letter),
    }
}

impl World {
    /// Checks the rows after a compaction has stored the erasures of `version`. `records` are all earlier records, and then its snapshot.
    pub(super) fn check_erased_rows(
        &mut self,
        index: usize,
        (user, name): (User, &DocumentName),
        version: &VersionVector,
        records: &[Vec<u8>],
    ) {
        let (host, ledger) = (&self.devices[index].host, &self.monitor.ledger);
        let contents = host.disk.contents();
        // Another user's copy gets the erasure when that user signs in.
        let mut others = contents.copies.keys().filter(|it| it.0 != user);
        let copy = contents.copies.get(&(user, name.clone()));
        let Some(copy) = copy.filter(|_| others.all(|it| it.1 != *name)) else {
            return;
        };
        // The other tab can store the secret again at any time. The next load then compacts the copy.
        let is_stored_again = |record: &Vec<u8>| {
            host.has_sibling
                && copy.records.iter().any(|it| it.1 == *record)
                && copy.awaits_compaction()
        };
        // The journal has a transaction of its own, and each tab writes the whole journal.
        let is_journal_due = !host.has_sibling && host.disk.last_fault().is_none();
        let journal = copy.journal.iter().filter(|_| is_journal_due);
        let erased = ledger.erasures(name, version).flat_map(|it| &it.removed);
        let erased = erased.filter(|it| !ledger.is_copied(name, **it));
        let current: Vec<_> = records.last().into_iter().chain(&copy.journal).collect();
        let mut found = Vec::new();
        for &letter in erased {
            self.monitor.tally.erased_rows += 1;
            let all = records.iter().chain(journal.clone());
            let mut kept =
                all.filter(|it| has_secret(it, letter, version, &current) && !is_stored_again(it));
            let section = kept.find_map(|it| host.disk.section_with(it));
            found.extend(section.map(|it| format!("a device's row in {it:?} has {letter}")));
        }
        for what in found {
            self.report_on(Kind::ErasedContentStays(what), index, name);
        }
    }

    /// Checks the rows after a removal of a document's last copy. A revocation keeps the refused work.
    pub(super) fn check_removed_rows(
        &mut self,
        index: usize,
        (user, name): (User, &DocumentName),
        is_revocation: bool,
    ) {
        let disk = &self.devices[index].host.disk;
        if disk.contents().copies.keys().any(|it| it.1 == *name) {
            return;
        }
        let records = disk.past_records(name);
        let mut own = records.iter().filter(|it| !disk.is_shared_record(name, it));
        let section = own.find_map(|it| disk.section_with(it));
        if let Some(section) = section.or_else(|| disk.section_of(name, user, is_revocation)) {
            self.report_on(Kind::RemovedCopyStays(section), index, name);
        }
    }
}
