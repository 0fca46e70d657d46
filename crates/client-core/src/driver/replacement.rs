//! Moves an open document to the copy from which a refused commit was [set aside](super::set_aside), by this client or another.

use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, Dot, Fate, Replay, Replayed, SetAside, VersionVector};
use driftwood_sync::{ProtocolError, Reporter, deletion};

use super::io::{Content as _, Event, Replacement, Shell, Write};
use super::set_aside::{Refusal, within};
use super::{Document, Driver, Error};
use crate::progress::LocalCopy;
use crate::refused::{Action, BLOCKED, Commit, Entry, NewCopy, Plan, StoredCommits};

/// What one replacement has done to the changes of an open document.
pub(super) struct Outcome<E> {
    plan: Plan,
    /// `None` if all unsent changes were set aside.
    replay: Option<Replay>,
    /// The changes of the second version that the first lacks were set aside, whatever the replay says.
    lost: (VersionVector, VersionVector),
    /// The document's version right afterwards.
    successor: VersionVector,
    error: E,
}

impl<E> Outcome<E> {
    fn new(plan: Plan, entry: &Entry) -> Self
    where
        E: From<Error<E>>,
    {
        Self {
            replay: Replay::decode(&plan.replay).ok(),
            plan,
            lost: Default::default(),
            successor: VersionVector::new(),
            error: Error::SetAside(entry.code, entry.reason.message.clone()).into(),
        }
    }

    fn affects(&self, version: &VersionVector) -> bool {
        let (kept, all) = &self.lost;
        version.contains(self.plan.refused) || !kept.includes(&within(version, all))
    }
}

/// Returns the entry of a plan, or one without work if there is none.
fn entry_of(plan: &Plan, entries: &[Entry], time_ms: u64) -> Entry {
    let (id, code, value, reporter) = (plan.entry, plan.code, 0, Reporter::Peer);
    let found = entries.iter().find(|it| it.id == id).cloned();
    found.unwrap_or_else(|| Entry {
        id,
        time_ms,
        code,
        reason: Refusal::from(ProtocolError {
            code,
            value,
            reporter,
        })
        .reason,
        action: Action::Edit,
        work: Vec::new(),
    })
}

/// Rewrites a commit of the oldest copy for the newest one, and merges it there.
fn replay<E>(
    outcomes: &mut [Outcome<E>],
    (old, doc): (&Doc, &mut Doc),
    commit: &Commit,
) -> Option<Replayed> {
    let mut delta = Delta::decode(&commit.bytes).ok()?;
    let last = outcomes.len() - 1;
    for (index, outcome) in outcomes.iter_mut().enumerate() {
        if outcome.plan.known.includes(delta.to()) || doc.version().includes(delta.to()) {
            return Some(Replayed::Present);
        }
        let is_portable =
            !deletion::may_change_state(delta.to()) || doc.version().includes(delta.from());
        let replay = outcome.replay.as_mut().filter(|_| is_portable)?;
        if index == last {
            return Some(replay.apply_with_copy(doc, &delta, old));
        }
        delta = replay.translate(&delta)?;
    }
    None
}

impl<S: Shell> Driver<S> {
    /// Handles the replacement of a stored copy. The shell has dropped its queued writes to the old one.
    pub fn on_copy_replaced(&self, replacement: Replacement<S::Records>) {
        self.open_draft(&replacement.name);
        let document = self.document(&replacement.name);
        let is_affected = |it: &&std::rc::Rc<S::Content>| {
            it.is_persistent() && it.owner() == replacement.copy.owner
        };
        if let Some(document) = document.as_ref().filter(is_affected)
            && let Err(error) = document.restart_from_storage(replacement)
        {
            document.evict(Error::Unreadable(error));
        }
        self.activity.wake();
    }
}

impl<S: Shell> Document<S> {
    /// Replaces the stored copy. Returns `false` if that has changed meanwhile.
    pub(super) async fn store_new_copy(&self, copy: NewCopy) -> Result<bool, S::Error> {
        let (client, restarts) = (&self.client, self.state().outcomes.len());
        let (entry, is_revocation) = (copy.entry.clone(), copy.plan.is_revocation);
        let is_replaced = client.replace_copy(copy).await?;
        let has_restarted = self.state().outcomes.len() > restarts;
        // No restart reports the replacement if the app has closed the document during the write. A document that a wipe or
        // another user has closed is not persistent, and its work must not be shown.
        let is_closed_by_app = self.is_persistent() && client.document(&self.name).is_none();
        if is_replaced && !has_restarted && is_closed_by_app {
            if let Some(entry) = entry {
                let error = Error::SetAside(entry.code, entry.reason.message.clone());
                (client.core_mut().refused.set_aside).push((self.name.clone(), error.into()));
                client.announce_entry(&self.name, &entry);
            }
            if is_revocation {
                self.on_revoked();
            }
        }
        Ok(is_replaced)
    }

    fn restart_from_storage(&self, replacement: Replacement<S::Records>) -> Result<(), S::Error> {
        let (client, content) = (&self.client, self.content());
        let Replacement {
            mut copy,
            plans,
            entries,
            ..
        } = replacement;
        let time_ms = client.system_time().as_millis();
        let stored: Vec<_> = entries
            .iter()
            .filter_map(|it| Entry::decode(it).ok())
            .collect();
        let (mut outcomes, mut entries) = (Vec::new(), Vec::new());
        for plan in plans.iter().filter_map(|it| Plan::decode(it).ok()) {
            let entry = entry_of(&plan, &stored, time_ms);
            outcomes.push(Outcome::new(plan, &entry));
            entries.push(entry);
        }
        let known = outcomes
            .first()
            .ok_or(Error::Incomplete)?
            .plan
            .known
            .clone();
        let unstored = self.commits(StoredCommits::default(), &known)?;
        let old = self.read(|it| (!unstored.is_empty()).then(|| it.clone()))?;
        let old_version = content.version().clone();
        let replica = self.ids.borrow().current();
        let decoded = client.decode(replica, std::mem::take(&mut copy.records))?;

        self.leave_content(Event::Restarting);
        let restarted = content.restart(decoded.content);
        let (version, acks, is_volatile) = (decoded.version, copy.acks(), false);
        if let Some((_, salt)) = copy.metadata {
            self.ids.borrow_mut().set_salt(salt);
        }
        self.state_mut().copy.has_metadata = copy.metadata.is_some();
        self.state_mut().copy.origin = copy.origin;
        self.inherit_outbox(copy.outbox);
        content.store(Write::Owner);
        self.attach(
            &LocalCopy {
                version: version.clone(),
                acks,
                is_volatile,
            },
            false,
        );
        if restarted.is_err() {
            client.update(|core| core.release(&self.name));
            return restarted;
        }
        if outcomes[0].replay.is_none() {
            outcomes[0].lost = (version, old_version.clone());
        }

        // A commit that cannot be replayed takes the later ones with it. Usually there are none, because commits are stored within milliseconds.
        let (mut reached, mut deltas) = (known, Vec::new());
        if let Some(old) = old {
            let mut doc = self.read(Doc::clone)?;
            for commit in &unstored {
                match replay(&mut outcomes, (&old, &mut doc), commit) {
                    Some(Replayed::Merged(delta)) => deltas.push(delta.encode().into()),
                    Some(Replayed::Present) => {}
                    Some(Replayed::Skipped) | None => break,
                }
                reached.merge(&commit.to);
            }
            // The tab that wrote a commit lists it.
            let is_own = |it: &(_, u64)| self.ids.borrow().used().contains(&it.0);
            let action = Action::between(&reached, &old_version);
            if action != Action::Edit || old_version.difference(&reached).any(|it| is_own(&it)) {
                let entry = self.list_rest(&old, &reached, &entries[0]);
                entries.push(entry);
            }
            if outcomes[0].replay.is_some() {
                outcomes[0].lost = (reached, old_version);
            }
        }
        self.finish_restart(&deltas, outcomes, &entries);
        Ok(())
    }

    /// Replaces the content of a document without storage.
    pub(super) fn restart_in_memory(&self, new: &NewCopy) {
        let (content, time_ms) = (self.content(), self.client.system_time().as_millis());
        let entry = entry_of(&new.plan, new.entry.as_slice(), time_ms);
        let mut outcome = Outcome::new(new.plan.clone(), &entry);
        if outcome.replay.is_none() {
            outcome.lost = (new.base.version().clone(), new.plan.known.clone());
        }
        self.leave_content(Event::Restarting);
        self.forget_retained();
        content.replace(Some(&new.base.encode_whole()));
        let (version, acks) = (content.version().clone(), new.metadata.0.clone());
        self.attach(
            &LocalCopy {
                version,
                acks,
                is_volatile: true,
            },
            false,
        );
        self.store_entry(BLOCKED, None);
        (self.client.process)
            .update_refused(&self.client.setup(), &self.name, &|it| new.renumber(it));
        self.store_entry(entry.id, new.entry.as_ref());
        self.finish_restart(&new.commits, vec![outcome], &[entry]);
        self.client.rescan_workspaces();
    }

    /// Writes the replayed commits, and tells the app.
    fn finish_restart(
        &self,
        deltas: &[Arc<[u8]>],
        outcomes: Vec<Outcome<S::Error>>,
        entries: &[Entry],
    ) {
        let (client, content) = (&self.client, self.content());
        let is_revoked = outcomes.iter().any(|it| it.plan.is_revocation);
        if !is_revoked {
            client.core_mut().mark_loaded(&self.name);
        }
        let merged: Vec<_> = deltas
            .iter()
            .take_while(|it| content.merge_remote(it).is_ok())
            .collect();
        // Submitting a delta reports the status, and the waits must find the outcomes by then.
        let successor = content.version().clone();
        for mut outcome in outcomes {
            outcome.successor.clone_from(&successor);
            if !is_revoked || entries.iter().any(|it| !it.work.is_empty()) {
                (client.core_mut().refused.set_aside)
                    .push((self.name.clone(), outcome.error.clone()));
            }
            self.state_mut().outcomes.push(outcome);
        }
        for delta in merged {
            self.submit_local(delta.clone());
        }
        client.update(|core| core.release(&self.name));
        for entry in entries {
            client.announce_entry(&self.name, entry);
        }
        if is_revoked {
            self.on_revoked();
        }
        client.note_written(&self.name);
        content.emit(Event::Status);
    }

    /// Returns the dot that a change of this instance has now.
    ///
    /// # Errors
    /// The refusal for which it was set aside.
    pub fn locate(&self, mut dot: Dot) -> Result<Dot, S::Error> {
        for outcome in &self.state().outcomes {
            let is_lost = outcome.lost.1.contains(dot) && !outcome.lost.0.contains(dot);
            match outcome
                .replay
                .as_ref()
                .map_or(Fate::Kept, |it| it.fate(dot))
            {
                Fate::Moved(moved) if !is_lost => dot = moved,
                Fate::Kept if !is_lost => {}
                _ => return Err(outcome.error.clone()),
            }
        }
        Ok(dot)
    }

    /// Checks that a relay can still acknowledge an earlier version of this instance.
    ///
    /// # Errors
    /// The refusal for which one of its changes was set aside.
    pub fn check_version(&self, version: &VersionVector) -> Result<(), S::Error> {
        let outcomes = &self.state().outcomes;
        let is_gone =
            |it: &&Outcome<_>| it.affects(version) && !self.content().version().includes(version);
        outcomes
            .iter()
            .find(is_gone)
            .map_or(Ok(()), |it| Err(it.error.clone()))
    }

    /// Returns the version that has taken the place of one from which a change was set aside.
    pub(super) fn successor(&self, version: &VersionVector) -> Option<VersionVector> {
        self.check_version(version).err()?;
        self.state().outcomes.last().map(|it| it.successor.clone())
    }

    /// Returns the first replacement that has set aside a commit of this delta. Its sender has not learned of that yet.
    pub(super) fn outdating_plan(&self, delta: &[u8]) -> Option<Plan> {
        let mut plans = self.client.plans(&self.name, self.owner().as_deref());
        plans.extend(self.state().outcomes.iter().map(|it| it.plan.clone()));
        plans.retain(|it| !self.content().version().contains(it.refused));
        let (_, to) = Delta::span(plans.first().and(Some(delta))?).ok()?;
        plans.into_iter().find(|it| to.contains(it.refused))
    }

    /// Lists the unstored changes of a document that was closed and kept in memory, if its stored copy was replaced since. Returns
    /// whether it was.
    pub(super) fn lists_outdated_state(&self, state: &[u8]) -> bool {
        let Some(plan) = self.outdating_plan(state) else {
            return false;
        };
        let mut old = Doc::new(self.ids.borrow().current());
        if old.merge_without_events(state).is_ok() && !plan.known.includes(old.version()) {
            let refusal = entry_of(&plan, &[], self.client.system_time().as_millis());
            let entry = self.list_rest(&old, &plan.known, &refusal);
            self.client.announce_entry(&self.name, &entry);
        }
        true
    }

    /// Stores the changes of an old copy that `reached` lacks as an entry, with the reason of another one.
    fn list_rest(&self, old: &Doc, reached: &VersionVector, refusal: &Entry) -> Entry {
        let entry = Entry {
            id: self.client.random() | 1,
            action: Action::between(reached, old.version()),
            work: SetAside::of_copy(old, reached).encode(),
            ..refusal.clone()
        };
        self.store_entry(entry.id, Some(&entry));
        entry
    }
}
