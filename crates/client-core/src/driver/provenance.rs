//! Keeps stored copies from a relay that they do not belong to.
//!
//! While a copy's home is in doubt, a [probe](super::probe) finds out whether the relay is related to it: the relay states one of the
//! home's epochs, or it has the changes that the home has acknowledged. The result is stored.
//!
//! An unrelated relay stays refused until the app closes what has raised the doubt, or sets [`Setup::new_relay`](super::Setup).
//! That setting *moves* the copies: their acknowledgements are withdrawn, so they are unsent until the new relay has them.

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Scope};

use super::io::{CopyOrigin, Decoded, Event, Record, Shell, StoredCopy};

use super::probe::Probe;
use super::{Driver, Error};
use crate::account::Destination;
use crate::client::Core;
use crate::client::provenance::MOVED;
use crate::status::Goal;

/// The most documents that a probe compares. The relay learns their names.
const WITNESSES_MAX: usize = 32;

impl CopyOrigin {
    fn of<R>(name: &DocumentName, copy: &StoredCopy<R>) -> Self {
        Self {
            name: name.clone(),
            origin: copy.origin.clone(),
            outbox: copy.outbox.iter().map(|it| it.1.clone()).collect(),
            acknowledged: copy.metadata.clone().unwrap_or_default().0.relay,
        }
    }
}

/// Returns whether a relay has synced with the home that has acknowledged some versions. Each pair is such a version and the relay's.
///
/// A common replica ID proves nothing by itself, because a seed has the same ID and length everywhere.
fn shares_history(pairs: &[(&VersionVector, VersionVector)]) -> bool {
    let has_common_writer = pairs.iter().any(|(ours, theirs)| {
        let mut entries = ours.iter();
        entries.any(|(replica, seq)| ![0, seq].contains(&theirs.get(replica)))
    });
    let complete = pairs.iter().filter(|(ours, theirs)| theirs.includes(ours));
    has_common_writer || 2 * complete.count() > pairs.len()
}

impl<S: Shell> Driver<S> {
    /// Reads what [`Self::check_copy`] needs for a copy. One that has synced with this client's relays needs nothing.
    pub(super) async fn prepare_check(
        &self,
        copy: &StoredCopy<S::Records>,
    ) -> Result<(), S::Error> {
        let own = self.setup().destination();
        let is_own = (copy.origin.as_ref()).is_some_and(|it| it.shares_relay_with(&own));
        if copy.exists && !is_own && !own.is_local() && self.core().provenance.known.is_none() {
            let known = self.shell().read_known_relays().await?;
            self.core_mut().provenance.known = Some(known);
        }
        Ok(())
    }

    /// Raises a doubt if a copy that is about to sync has another home. Returns whether it did.
    ///
    /// Background work on such a copy fails once the relay is known to be unrelated, so that it does not stop the app's documents.
    pub(super) fn check_copy(
        &self,
        name: &DocumentName,
        copy: &StoredCopy<S::Records>,
        is_background: bool,
    ) -> Result<bool, S::Error> {
        // Without an outbox the storage has one home, which `check_copies` covers.
        if !copy.exists || !self.options.has_outbox() {
            return Ok(false);
        }
        let Some(home) = self.core().doubtful_home(&CopyOrigin::of(name, copy)) else {
            return Ok(false);
        };
        let is_unrelated = self.core().provenance.verdict(&home) == Some(false);
        if is_background && is_unrelated && !self.core().provenance.has_doubts() {
            return Err(Error::UnrelatedRelay(home).into());
        }
        Ok(self.doubt(Scope::Name(name.as_str().into()), home))
    }

    /// Raises a doubt if any stored copy under a prefix has another home.
    pub(super) async fn check_copies(&self, prefix: &str) -> Result<(), S::Error> {
        for (_, home) in self.foreign_copies(prefix).await? {
            self.doubt(Scope::Prefix(prefix.into()), home);
        }
        self.move_copies(prefix).await
    }

    /// Gives an outbox entry to each stored copy under a prefix that moves to this client's relays.
    async fn move_copies(&self, prefix: &str) -> Result<(), S::Error> {
        let (shell, setup) = (self.shell(), self.setup());
        if !self.core().accepts_moves() {
            return Ok(());
        }
        let own = setup.destination();
        for copy in shell.list_origins(prefix).await? {
            // A purged copy has a local origin.
            let is_local = copy.origin.as_ref().is_some_and(Destination::is_local);
            let has_entry = copy.outbox.iter().any(|it| it.is_for(&own));
            if !is_local && !has_entry && self.core().is_moving(&copy) {
                let key = shell.random().to_string().into();
                shell.store_record(setup.owner(), Record::Outbox(&copy.name, &key, &own));
            }
        }
        shell.commit();
        self.read_outbox();
        Ok(())
    }

    /// Returns whether a stored copy's acknowledgements are those of a relay that the app has moved away from.
    pub(super) fn has_old_acks(&self, name: &DocumentName, copy: &StoredCopy<S::Records>) -> bool {
        let core = self.core();
        copy.exists
            && core.accepts_moves()
            && core.provenance.home_of(name).is_none()
            && core.is_moving(&CopyOrigin::of(name, copy))
    }

    /// Lists the stored copies under a prefix that this client's relays are not known to be related to, each with its home.
    pub async fn foreign_copies(
        &self,
        prefix: &str,
    ) -> Result<Vec<(DocumentName, String)>, S::Error> {
        let (shell, own) = (self.shell(), self.setup().destination());
        if own.is_local() || !shell.is_connected() {
            return Ok(Vec::new());
        }
        let known = shell.read_known_relays().await?;
        let met = known.met.iter().map(|it| &it.0);
        let mut addresses = met.chain(known.listings.iter().map(|it| &it.1));
        let has_other_homes =
            addresses.any(|it| !own.has_any_of(it) && !known.related.contains(it));
        self.core_mut().provenance.known = Some(known);
        if !has_other_homes {
            return Ok(Vec::new());
        }
        let copies = shell.list_origins(prefix).await?.into_iter();
        let with_home =
            |copy: CopyOrigin| self.core().doubtful_home(&copy).map(|it| (copy.name, it));
        Ok(copies.filter_map(with_home).collect())
    }

    /// Gives a client whose storage has a single home another address for its relay. Call it before the shell connects there.
    pub async fn set_relay(&self, address: &str) -> Result<(), S::Error> {
        self.core_mut().set_relay(address);
        self.check_copies("").await
    }

    /// Sets [`Setup::new_relay`](super::Setup) on a running client.
    pub fn allow_new_relay(&self) {
        self.core_mut().setup_mut().new_relay = true;
        let doubts = self.core().provenance.doubts().to_vec();
        for (scope, home) in doubts {
            for document in self.documents() {
                if self.core().provenance.home_of(&document.name).as_ref() == Some(&home) {
                    self.update(|core| core.withdraw_acks(&document.name));
                }
            }
            self.move_from(&home);
            if let Scope::Prefix(prefix) = scope {
                let client = self.retain();
                self.spawn(async move {
                    // After a failure, each copy still moves when it opens.
                    let _ = client.move_copies(&prefix).await;
                    client.release();
                });
            }
        }
    }

    fn move_from(&self, home: &str) {
        if self.options.has_outbox() && self.core().provenance.verdict(home) != Some(true) {
            self.shell().store_record(None, Record::Related(MOVED));
        }
        self.relate(home);
    }

    /// Returns whether the doubt stands.
    fn doubt(&self, scope: Scope, home: String) -> bool {
        if self.setup().new_relay {
            self.move_from(&home);
            return false;
        }
        if self.core_mut().provenance.add_doubt((scope, home)) {
            self.reconnect();
            // Background uploads end with the link. The due round keeps a client without open documents running until the verdict.
            self.update(Core::upload);
        }
        true
    }

    /// Ends the doubt of a document that has closed, once it is decided. A document that waits for its upload is closed while a
    /// probe has the link, and would raise the doubt again on each connection.
    pub(super) fn end_doubt_of_document(&self, name: &DocumentName) {
        let home = self.core().provenance.home_of(name);
        if home.is_some_and(|it| self.core().provenance.verdict(&it).is_some()) {
            self.end_doubts_of(&Scope::Name(name.as_str().into()));
        }
    }

    /// Ends the doubts that a document or a workspace has raised, because it is closed.
    pub(super) fn end_doubts_of(&self, scope: &Scope) {
        self.end_doubts(&|it| it.0 == *scope);
    }

    fn end_doubts(&self, has_ended: &dyn Fn(&(Scope, String)) -> bool) {
        if self.core_mut().provenance.end_doubts(has_ended) {
            self.reconnect();
        }
    }

    fn relate(&self, home: &str) {
        if self.core().provenance.verdict(home) != Some(true) {
            self.shell().store_record(None, Record::Related(home));
            self.core_mut().provenance.add_verdict(home, true);
        }
        self.end_doubts(&|it| it.1 == home);
    }

    /// Decides the doubts. If the link or the storage fails, the next connection tries again.
    pub(super) async fn check_provenance(&self, probe: &mut Probe<S>) {
        loop {
            let Some((scope, home)) = self.core().provenance.doubts().first().cloned() else {
                return;
            };
            match self.is_related(probe, &scope, &home).await {
                Some(true) => self.relate(&home),
                Some(false) if self.refuse(probe.relay, &home) => return,
                Some(false) => {}
                None => return,
            }
        }
    }

    async fn is_related(&self, probe: &mut Probe<S>, scope: &Scope, home: &str) -> Option<bool> {
        let (shell, own) = (self.shell(), self.setup().origin());
        let known = shell.read_known_relays().await.ok()?;
        let is_same_store = |it: &(String, Vec<u64>)| {
            it.0 == home && it.1.iter().any(|epoch| probe.epochs.contains(epoch))
        };
        if known.met.iter().any(is_same_store) {
            return probe.wait(&|_| true).await.map(|()| true);
        }
        let mut copies = shell.list_origins("").await.ok()?;
        copies.retain(|it| it.home(&own, &known) == Some(home));
        let witnesses = self.witnesses(&copies, scope).await?;
        Some(shares_history(&probe.versions(&witnesses).await?))
    }

    /// Returns the versions that a related relay is most likely to have, and to show to this token.
    ///
    /// Those are the acknowledged ones, first in the scope that the app has asked for. A crash can lose acknowledgements, so if
    /// no copy has any, the stored versions replace them.
    async fn witnesses(
        &self,
        copies: &[CopyOrigin],
        scope: &Scope,
    ) -> Option<Vec<(DocumentName, VersionVector)>> {
        let (shell, owner) = (self.shell(), self.setup().owner());
        let rank = |it: &CopyOrigin| {
            let may_be_unsent = it.acknowledged.is_empty() && !it.outbox.is_empty();
            (may_be_unsent, !scope.includes(&it.name))
        };
        let ranks = [(false, false), (false, true), (true, false), (true, true)].into_iter();
        let ranked = ranks.flat_map(|next| copies.iter().filter(move |it| rank(it) == next));
        let (mut acknowledged, mut stored) = (Vec::new(), Vec::new());
        for CopyOrigin {
            name,
            acknowledged: listed,
            ..
        } in ranked.take(WITNESSES_MAX)
        {
            if !listed.is_empty() {
                acknowledged.push((name.clone(), listed.clone()));
                continue;
            }
            let copy = shell.read(name, owner.clone()).await.ok()?;
            if let Ok(Decoded { version, .. }) = shell.decode(ReplicaId::new(0), copy.records)
                && !version.is_empty()
            {
                stored.push((name.clone(), version));
            }
        }
        Some(if acknowledged.is_empty() {
            stored
        } else {
            acknowledged
        })
    }

    /// Acts on a relay that is unrelated to a home. Returns whether the app has a document or a workspace of that home open.
    fn refuse(&self, relay: usize, home: &str) -> bool {
        let error = S::Error::from(Error::UnrelatedRelay(home.to_owned()));
        self.core_mut().provenance.add_verdict(home, false);
        for document in self.documents() {
            let is_foreign =
                self.core().provenance.home_of(&document.name).as_deref() == Some(home);
            if is_foreign && document.is_background() {
                document.close_background();
                self.fail(&document.name, Goal::Upload, error.clone());
            }
        }
        let open = self.documents();
        self.end_doubts(&|(scope, of)| {
            let is_open = open.iter().any(|it| scope.includes(&it.name));
            of == home && matches!(scope, Scope::Name(_)) && !is_open
        });
        let stands = self
            .core()
            .provenance
            .doubts()
            .iter()
            .any(|it| it.1 == home);
        if stands {
            self.give_up(relay, error.clone());
            self.emit_all(&Event::Error(error));
        }
        stands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(entries: &[(u64, u64)]) -> VersionVector {
        let entries = entries.iter();
        entries
            .map(|&(id, seq)| (ReplicaId::new(id), seq))
            .collect()
    }

    #[test]
    fn a_relay_that_is_ahead_or_behind_shares_history() {
        let ours = version(&[(1, 5), (2, 3)]);
        for theirs in [&[(1, 5), (2, 3), (3, 1)][..], &[(1, 2)], &[(2, 9)]] {
            assert!(shares_history(&[(&ours, version(theirs))]), "{theirs:?}");
        }
    }

    #[test]
    fn common_seeds_are_no_shared_history() {
        let (seed, edited) = (version(&[(7, 4)]), version(&[(1, 5), (7, 4)]));
        assert!(!shares_history(&[(&edited, version(&[(2, 5), (7, 4)]))]));
        assert!(!shares_history(&[
            (&seed, seed.clone()),
            (&edited, seed.clone())
        ]));
        assert!(!shares_history(&[]));
    }
}
