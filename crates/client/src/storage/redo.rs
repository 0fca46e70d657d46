//! Changes a document's log and its [refused work](super::refused) together.
//!
//! The log has no transactions, so the whole change first goes to `refused/redo`. That file's creation commits the change. Each later
//! step can be repeated, and whichever transaction finds the file repeats them all before it does anything else.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use driftwood_client_core::Acks;
use driftwood_client_core::journal;
use driftwood_client_core::refused::{BLOCKED, NewCopy, mentions};
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Delta, ReplicaId, VersionVector};
use driftwood_store::Store as _;
use driftwood_sync::{DocumentName, family};

use super::attachments::AttachmentStore;
use super::files::{read_file, remove_file, write_file};
use super::refused::{EntryChanges, FOLDER, FORMAT, Refusals, check_format};
use super::{Storage, Transaction};
use crate::error::Result;

/// An encoded delta, with the version entries that it raises.
pub(crate) type Record = (Arc<[u8]>, VersionVector);

/// A committed change to one document.
pub(super) struct Redo {
    name: DocumentName,
    /// If the records replace the log, the new acknowledgements and the journal's file. That is empty for a document without one.
    replacement: Option<(Acks, Vec<u8>)>,
    records: Vec<Record>,
    refusals: Refusals,
}

impl Redo {
    /// Reads the change that a crash or a failure has interrupted, if there is one.
    pub(super) fn find(storage: &Storage) -> Result<Option<Self>> {
        read_file(&path(storage), u64::MAX, Self::read)
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        check_format(input)?;
        let mut replacement = None;
        if input.byte()? != 0 {
            let (relay, replicated) = (VersionVector::read(input)?, VersionVector::read(input)?);
            let acks = Acks {
                relay,
                replicated,
                ..Acks::default()
            };
            replacement = Some((acks, input.bytes()?.to_vec()));
        }
        let mut records = Vec::new();
        for _ in 0..input.varint()? {
            records.push((input.bytes()?.into(), VersionVector::read(input)?));
        }
        let (name, refusals) = Refusals::read(input)?;
        Ok(Self {
            name: name.ok_or_else(|| input.error("invalid document name"))?,
            replacement,
            records,
            refusals,
        })
    }

    fn commit(&self, storage: &Storage) -> Result<()> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        out.byte(self.replacement.is_some().into());
        if let Some((acks, journal)) = &self.replacement {
            acks.relay.write(&mut out);
            acks.replicated.write(&mut out);
            out.bytes(journal);
        }
        out.varint(self.records.len() as u64);
        for (delta, to) in &self.records {
            out.bytes(delta);
            to.write(&mut out);
        }
        self.refusals.write(Some(&self.name), &mut out);
        write_file(&path(storage), &out.into_vec())
    }
}

fn path(storage: &Storage) -> PathBuf {
    storage.folder.join(FOLDER).join("redo")
}

/// The steps of a committed change, in order.
const STEPS: [fn(&mut Transaction, &Redo) -> Result<()>; 5] = [
    |it, redo| match redo.replacement {
        Some(_) if redo.refusals.is_revoked => it.remove_revoked(redo),
        Some(_) => it.remove_log(&redo.name),
        None => Ok(()),
    },
    Transaction::append_missing,
    Transaction::replace_metadata,
    |it, redo| it.write_refusals(&redo.name, &redo.refusals),
    // The sync state's file also tells other processes of the change.
    |it, _| it.write_sync_state(),
];

impl Transaction {
    /// Implements [`Storage::replace_copy`](driftwood_client_core::driver::io::Storage::replace_copy).
    pub(crate) fn replace_copy(&mut self, new: &NewCopy) -> Result<bool> {
        if !new.plan.known.includes(&self.version(&new.name)?) {
            return Ok(false);
        }
        self.run(&self.plan_replacement(new)?)?;
        self.flush().map(|()| true)
    }

    fn plan_replacement(&self, new: &NewCopy) -> Result<Redo> {
        let (name, (acks, random)) = (&new.name, &new.metadata);
        let mut refusals = self.refusals(name)?;
        refusals.plans.push((refusals.salt, new.plan.encode()));
        // With this salt, the folder's replica IDs stay in their family.
        refusals.salt = family::member(ReplicaId::new(0), ReplicaId::new(*random)).get();
        refusals.is_revoked = new.plan.is_revocation;
        refusals.entries.remove(&BLOCKED);
        for entry in refusals.entries.values_mut() {
            if let Some(renumbered) = new.renumber(entry) {
                *entry = renumbered;
            }
        }
        (refusals.entries).extend(new.entry.iter().map(|it| (it.id, it.encode())));

        let mut records = Vec::new();
        if !new.base.version().is_empty() {
            records.push((new.base.encode_whole().into(), new.base.version().clone()));
        }
        let end = |delta: &[u8]| Delta::span(delta).unwrap_or_default().1;
        records.extend(new.commits.iter().map(|it| (Arc::clone(it), end(it))));

        // A journal that cannot be decoded stays as it is, and is reported when it is opened.
        let journal = match self.read_journal(name)?.filter(|_| !refusals.is_revoked) {
            Some(stored) => (self.load_journal(name, &stored, &[], &self.read(name)?)).ok(),
            None => None,
        };
        let journal = journal.map(|it| journal::restart(Some(&it.to_bytes()), new));
        let journal = journal.map_or_default(|it| super::journal::encode(name, &it));
        Ok(Redo {
            name: name.clone(),
            replacement: Some((acks.clone(), journal)),
            records,
            refusals,
        })
    }

    /// Durably changes a document's entries and appends some records, all or nothing.
    pub(crate) fn change_entries(
        &mut self,
        name: &DocumentName,
        changes: &EntryChanges,
        records: Vec<Record>,
    ) -> Result<()> {
        let mut refusals = self.refusals(name)?;
        refusals.change(changes);
        if records.is_empty() {
            return self.write_refusals(name, &refusals);
        }
        self.run(&Redo {
            name: name.clone(),
            replacement: None,
            records,
            refusals,
        })
    }

    fn run(&mut self, redo: &Redo) -> Result<()> {
        if !redo.records.is_empty() {
            self.record_encryption(&redo.name)?;
        }
        self.is_interrupted = true;
        redo.commit(&self.storage)?;
        self.finish(redo)
    }

    /// Runs all steps of a committed change.
    pub(super) fn finish(&mut self, redo: &Redo) -> Result<()> {
        self.is_interrupted = true;
        STEPS.iter().try_for_each(|step| step(self, redo))?;
        remove_file(&path(&self.storage))?;
        self.is_interrupted = false;
        Ok(())
    }

    /// Removes a copy with all that derives from it, except for the files that its refused work needs.
    fn remove_revoked(&mut self, redo: &Redo) -> Result<()> {
        let (name, entries) = (&redo.name, &redo.refusals.entries);
        self.mark_erased(name)?;
        self.remove_journal(name)?;
        self.remove_expired(name)?;
        let is_unneeded = |hash: &str| !entries.values().any(|it| mentions(it, hash));
        AttachmentStore::new(&self.storage).delete(name, is_unneeded, true)?;
        self.remove_log(name)?;
        self.sync_state.remove(name);
        Ok(())
    }

    /// It does not check the name, because the process that finishes a change may lack the document's vault.
    fn append_missing(&mut self, redo: &Redo) -> Result<()> {
        let stored = self.storage.check(self.store.version(&redo.name))?;
        let stored = stored.unwrap_or_default();
        for (delta, to) in redo.records.iter().filter(|it| !stored.includes(&it.1)) {
            self.append_unchecked(&redo.name, delta, to)?;
        }
        self.storage.check(self.store.flush())
    }

    fn replace_metadata(&mut self, redo: &Redo) -> Result<()> {
        let (name, Some((acks, journal))) = (&redo.name, &redo.replacement) else {
            return Ok(());
        };
        self.sync_state.clear_acknowledged(name);
        if !redo.refusals.is_revoked {
            self.sync_state.acknowledge(name, acks);
        }
        // Without this file, the grace period of the tombstones begins again.
        let _ = fs::remove_file(self.storage.ages_path(name));
        if journal.is_empty() {
            return Ok(());
        }
        self.write_journal_file(name, journal)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_client_core::account::Destination;
    use driftwood_client_core::refused::{Action, Entry, Plan};
    use driftwood_crdt::{Doc, Dot, Journal};
    use driftwood_sync::{ErrorCode, Reason};

    use super::*;

    fn write(doc: &mut Doc, key: &str) -> anyhow::Result<Delta> {
        let mut edit = doc.edit(1);
        edit.map("meta").set(key, true)?;
        Ok(edit.commit())
    }

    fn keys(doc: &Doc) -> Vec<&'static str> {
        let mut keys = vec!["accepted", "refused", "replayed", "retried"];
        keys.retain(|it| doc.map("meta").has(it));
        keys
    }

    /// Stores an accepted and a refused commit with a journal, and returns the copy that replaces them.
    fn refuse(store: &mut Transaction, name: &DocumentName) -> anyhow::Result<NewCopy> {
        let lease = store.lease()?;
        let mut old = store.load(name, &lease)?;
        store.append(name, &write(&mut old, "accepted")?)?;
        let base = old.clone();
        store.append(name, &write(&mut old, "refused")?)?;
        store.flush()?;
        store.write_journal(name, &Journal::new(&old), None)?;
        let mut new = base.clone();
        let _empty = new.set_replica(ReplicaId::new(7));
        let (code, mut acks) = (ErrorCode::RULE_REFUSED, Acks::default());
        acks.relay.merge(base.version());
        Ok(NewCopy {
            name: name.clone(),
            owner: None,
            base,
            commits: vec![write(&mut new, "replayed")?.encode().into()],
            metadata: (acks, 99),
            outbox: ("".into(), Destination::default()),
            plan: Plan {
                refused: Dot::new(lease.replica(), 2),
                known: old.version().clone(),
                entry: 1,
                code,
                replay: Vec::new(),
                is_revocation: false,
            },
            entry: Some(Entry {
                id: 1,
                time_ms: 0,
                code,
                reason: Reason::default(),
                action: Action::Edit,
                work: Vec::new(),
            }),
        })
    }

    fn stop_after(mut store: Transaction, redo: &Redo, steps: usize) -> Result<()> {
        redo.commit(&store.storage)?;
        (STEPS[..steps].iter()).try_for_each(|step| step(&mut store, redo))
    }

    #[test]
    fn a_replacement_and_a_retry_are_finished_after_a_stop_at_any_step() -> anyhow::Result<()> {
        let name = DocumentName::new("trip")?;
        for steps in 0..=STEPS.len() {
            let folder = tempfile::tempdir()?;
            let storage = Storage::open(folder.path())?;
            let mut store = storage.transaction()?;
            let new = refuse(&mut store, &name)?;
            let redo = store.plan_replacement(&new)?;
            stop_after(store, &redo, steps)?;

            let mut store = storage.transaction()?;
            let lease = store.lease()?;
            let mut doc = store.load(&name, &lease)?;
            assert_eq!(keys(&doc), ["accepted", "replayed"], "{steps}");
            assert_ne!(doc.replica(), new.plan.refused.replica);
            assert_eq!(store.deltas(&name)?.len(), 2);
            assert_eq!(store.acknowledged(&name), *new.base.version());
            assert_eq!(storage.refused_entries()?.len(), 1);
            let journal = store.read_journal(&name)?.expect("the journal is kept");
            let journal = store.load_journal(&name, &journal, &[], &doc)?;
            assert_eq!(journal.version(), doc.version());

            let retried = write(&mut doc, "retried")?;
            let mut redo = Redo {
                replacement: None,
                records: vec![(retried.encode().into(), retried.to().clone())],
                ..redo
            };
            redo.refusals.entries.clear();
            stop_after(store, &redo, steps)?;

            let store = storage.transaction()?;
            let stored = store.read(&name)?;
            assert_eq!(keys(&stored), ["accepted", "replayed", "retried"]);
            assert_eq!(store.deltas(&name)?.len(), 3);
            assert!(storage.refused_entries()?.is_empty() && Redo::find(&storage)?.is_none());
        }
        Ok(())
    }
}
