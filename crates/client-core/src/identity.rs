//! Chooses the replica ID under which a document is written.
//!
//! A shell leases an ID from a stored pool, so that documents do not gain an ID in every session. A leased ID may have been
//! used elsewhere, if the storage was copied or restored from a backup, and two changes would then share a dot. Unless the
//! shell can rule that out, edits use a new *private* ID until a relay confirms the leased ID's sequence number.
//! Without a relay, each session that edits a document therefore adds an ID to it, up to [a bound](Trust::AtHalfOfLimit).
//!
//! An app that reads the ID may record it as the author of later edits. Reading therefore [pins](Identity::pin) the ID: it
//! then changes only if continuing under it would be unsafe.
//!
//! A client without storage has no pool. It [borrows](Identity::borrow) an ID that another process has returned to the relay, and
//! [surrenders](PreviousIds::surrender) its own when it ends.
//!
//! A document may salt the pool's IDs, so that an app can merge one document into another.

use driftwood_crdt::{Dot, ReplicaId, VersionVector, limits};
use driftwood_sync::family;

/// See [`Trust::WithManyIds`]. Each ID adds up to 16 bytes to the version vector.
const MANY_IDS: usize = 128;
/// See [`Trust::AtHalfOfLimit`].
const HALF_OF_LIMIT: usize = limits::REPLICAS_MAX / 2;

/// Returns a new random ID.
pub type Fresh<'a> = &'a dyn Fn() -> ReplicaId;

/// Converts between a pool ID and the ID in a document with this salt, in either direction.
pub fn salted(replica: ReplicaId, salt: u64) -> ReplicaId {
    ReplicaId::new(replica.get() ^ salt)
}

/// When a leased ID may write without a relay's confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Always: the ID is new, or the storage detects copies.
    Always,
    /// In a document that has more than 128 IDs, where further private IDs would cost too much.
    WithManyIds,
    /// In a document that has more than half of the IDs that it may have. The other half is kept for new writers.
    AtHalfOfLimit,
    /// Never.
    Never,
}

impl Trust {
    /// Adapts a shell's trust to a stored copy. `has_synced` is whether a relay has acknowledged any of its changes.
    ///
    /// Only a relay can reveal a second writer, so a copy that none checks takes private IDs for as long as it can afford them.
    #[must_use]
    pub fn for_copy(self, has_relay: bool, has_synced: bool) -> Self {
        match self {
            Self::WithManyIds if !(has_relay && has_synced) => Self::AtHalfOfLimit,
            // No confirmation would ever end the use of private IDs.
            Self::Never if !has_relay => Self::AtHalfOfLimit,
            other => other,
        }
    }
}

/// What the shell knows about a document that it is opening.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    /// The leased ID, as the pool has it.
    pub lease: Option<ReplicaId>,
    /// See [`Trust`].
    pub trust: Trust,
    /// See [`salted`].
    pub salt: u64,
    /// The version that was read.
    pub version: &'a VersionVector,
    /// Whether the document exists only in memory.
    pub is_volatile: bool,
    /// Whether some stored records could not be read. They may hold changes under the leased ID.
    pub is_damaged: bool,
}

/// The replica IDs that this process used in a document that it has closed.
#[derive(Clone, Debug, Default)]
pub struct PreviousIds {
    /// The last sequence number under each of those IDs.
    wrote: VersionVector,
    /// See [`Identity::missing`].
    missing: VersionVector,
    /// The leased ID, if it was trusted or a relay confirmed it.
    verified: Option<ReplicaId>,
    private: Option<ReplicaId>,
}

impl PreviousIds {
    /// Returns whether the copy lacked earlier changes of this process when it was last opened.
    pub(crate) fn has_missing_changes(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Permanently gives up the private ID, and returns its last change. The shell passes that to
    /// [`Core::return_replica_id`](crate::Core::return_replica_id).
    pub fn surrender(&mut self) -> Option<Dot> {
        last_change(self.private.take()?, &self.wrote)
    }
}

fn last_change(replica: ReplicaId, version: &VersionVector) -> Option<Dot> {
    let seq = version.get(replica);
    (seq > 0).then(|| Dot::new(replica, seq))
}

/// What a relay's version has shown about the leased ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The ID was not used elsewhere. It is the [current](Identity::current) one again.
    Confirmed,
    /// The ID was used elsewhere. Remove this ID from the pool.
    Retire(ReplicaId),
}

/// The replica IDs of an open document. After each change, the shell gives [`Self::current`] to the document and the core.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Identity {
    salt: u64,
    current: ReplicaId,
    /// The IDs that were current since the document was opened, in order.
    used: Vec<ReplicaId>,
    /// Whether the current ID is private to this session, rather than leased from the pool.
    is_private: bool,
    /// Whether the app has read the ID; see [`Self::pin`].
    is_pinned: bool,
    /// Whether the leased ID is known not to have been used elsewhere.
    is_lease_trusted: bool,
    /// The leased ID and its last sequence number, while a private ID replaces it until a relay confirms it.
    unverified_lease: Option<(ReplicaId, u64)>,
    /// A private ID that this process created for the document and is not using.
    spare: Option<ReplicaId>,
    /// For a document in memory, the last change that this process made when the document was open before.
    resumable: Option<Dot>,
    /// The last change under an ID that a relay has lent, until an edit uses that ID.
    loan: Option<Dot>,
    /// The last sequence number of each ID whose changes from an earlier open were missing when the document was opened.
    /// Those changes may have reached a peer although storing them failed, so the ID must not continue.
    missing: VersionVector,
    /// Whether the app wrote before that change was downloaded again, which cost a new ID.
    pub writes_before_sync: bool,
}

impl Identity {
    /// Starts with a leased ID that needs neither a salt nor a relay's confirmation.
    pub fn trusted(lease: ReplicaId) -> Self {
        Self {
            salt: 0,
            current: lease,
            used: vec![lease],
            is_private: false,
            is_pinned: false,
            is_lease_trusted: true,
            unverified_lease: None,
            spare: None,
            resumable: None,
            loan: None,
            missing: VersionVector::new(),
            writes_before_sync: false,
        }
    }

    /// Chooses the first ID of a document.
    pub fn open(opening: &Opening<'_>, previous: &PreviousIds, fresh: Fresh<'_>) -> Self {
        // An ID may continue only from a state that has all of its earlier changes.
        let is_complete = !opening.is_volatile && opening.version.includes(&previous.wrote);
        let mut missing = VersionVector::new();
        for (id, seq) in previous.missing.iter().chain(previous.wrote.iter()) {
            if opening.version.get(id) < seq {
                missing.advance(id, seq);
            }
        }
        let lease = opening.lease.filter(|&lease| {
            is_complete && !opening.is_damaged && missing.get(salted(lease, opening.salt)) == 0
        });
        let salt = |lease| salted(lease, opening.salt);
        let earlier = previous.private.filter(|_| opening.is_volatile);
        let current = match (lease, earlier.or(opening.lease.map(salt))) {
            (Some(lease), _) => salt(lease),
            (None, Some(relative)) => family::member(relative, fresh()),
            (None, None) => fresh(),
        };
        let is_trusted = match opening.trust {
            Trust::Always => true,
            Trust::WithManyIds => opening.version.len() > MANY_IDS,
            Trust::AtHalfOfLimit => opening.version.len() > HALF_OF_LIMIT,
            Trust::Never => false,
        };
        let written = previous
            .private
            .filter(|&id| opening.is_volatile && previous.wrote.get(id) > 0);
        Self {
            salt: opening.salt,
            is_private: lease.is_none(),
            is_lease_trusted: is_trusted || is_complete && previous.verified == Some(current),
            spare: previous.private.filter(|_| is_complete),
            resumable: written.map(|id| Dot::new(id, previous.wrote.get(id))),
            missing,
            ..Self::trusted(current)
        }
    }

    /// Returns the ID of the next edit.
    pub fn current(&self) -> ReplicaId {
        self.current
    }

    /// Returns the IDs that were current since the document was opened, in order.
    pub fn used(&self) -> &[ReplicaId] {
        &self.used
    }

    /// Returns the salt, which the shell stores with the document.
    pub fn salt(&self) -> u64 {
        self.salt
    }

    /// Adopts the salt of a stored copy. It applies to IDs that are leased from now on.
    pub fn set_salt(&mut self, salt: u64) {
        self.salt = salt;
    }

    /// Returns whether no other session can write under the current ID.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// Makes sure that the current ID is safe for an edit. Returns whether it has changed.
    #[inline]
    pub fn before_edit(
        &mut self,
        lease: Option<ReplicaId>,
        version: &VersionVector,
        fresh: Fresh<'_>,
    ) -> bool {
        if self.is_private {
            return match self.resumable.take() {
                Some(last) => self.resume(last, version),
                None => self.loan.is_some() && self.use_loan(version),
            };
        }
        if lease.is_some() && self.is_lease_trusted {
            return false;
        }
        let leased = lease.map(|lease| salted(lease, self.salt));
        self.unverified_lease = leased.map(|leased| (leased, version.get(leased)));
        self.use_private(fresh);
        true
    }

    /// Chooses the ID of the next edit now, because the app is about to read it. Returns whether it has changed. From now on,
    /// the document does not return to an earlier ID merely to keep its version vector short.
    pub fn pin(
        &mut self,
        lease: Option<ReplicaId>,
        version: &VersionVector,
        fresh: Fresh<'_>,
    ) -> bool {
        // The earlier ID is given up only by an edit, so that the next open can still resume it.
        let keeps_earlier_id = self.is_private
            && self
                .resumable
                .is_some_and(|last| !self.can_resume(last, version));
        let has_changed = !keeps_earlier_id && self.before_edit(lease, version, fresh);
        self.is_pinned = true;
        has_changed
    }

    fn can_resume(&self, last: Dot, version: &VersionVector) -> bool {
        !self.is_pinned && version.get(last.replica) == last.seq
    }

    /// Continues under the ID of an earlier open, if the document has all changes of that ID by now.
    fn resume(&mut self, last: Dot, version: &VersionVector) -> bool {
        let resumes = self.can_resume(last, version);
        if resumes {
            self.switch(last.replica, true);
        }
        self.writes_before_sync |= !resumes;
        resumes
    }

    /// Offers the ID of [`Event::Lent`](driftwood_sync::Event::Lent). Returns `false` if the document needs none, and the shell must
    /// then return it.
    pub fn borrow(&mut self, last: Dot, version: &VersionVector) -> bool {
        let is_needed = self.is_private
            && !self.is_pinned
            && self.resumable.or(self.loan).is_none()
            && version.get(self.current) == 0;
        if is_needed {
            self.loan = Some(last);
        }
        is_needed
    }

    /// Continues under the lent ID, if the document has all changes of that ID and none under the current one.
    fn use_loan(&mut self, version: &VersionVector) -> bool {
        let is_usable =
            |last: &Dot| self.can_resume(*last, version) && version.get(self.current) == 0;
        let Some(last) = self.loan.filter(is_usable) else {
            return false;
        };
        self.loan = None;
        self.switch(last.replica, true);
        true
    }

    /// Gives up a lent ID that no edit has used. The shell must return it when the document closes.
    pub fn take_loan(&mut self) -> Option<Dot> {
        self.loan.take()
    }

    /// As [`PreviousIds::surrender`], for an open document whose process may end without another step. Later edits use a new ID.
    pub fn surrender(&mut self, version: &VersionVector, fresh: Fresh<'_>) -> Option<Dot> {
        let Some(last) = last_change(self.current, version).filter(|_| self.is_private) else {
            return self.resumable.take();
        };
        self.switch(family::member(self.current, fresh()), true);
        Some(last)
    }

    /// Checks the leased ID once the document has a relay's changes. Returns `None` if there is nothing to do.
    pub fn verify(&mut self, lease: Option<ReplicaId>, version: &VersionVector) -> Option<Verdict> {
        self.is_lease_trusted = true;
        let (leased, seen) = self.unverified_lease.take()?;
        // A page that was suspended may hold another lease by now.
        let lease = lease.filter(|&lease| salted(lease, self.salt) == leased)?;
        if version.get(leased) > seen {
            return Some(Verdict::Retire(lease));
        }
        if self.is_pinned {
            return None;
        }
        self.switch(leased, false);
        Some(Verdict::Confirmed)
    }

    /// Switches to a private ID.
    pub fn use_private(&mut self, fresh: Fresh<'_>) {
        let new = || family::member(self.current, fresh());
        let private = self.spare.take().unwrap_or_else(new);
        self.switch(private, true);
    }

    /// Switches to a newly leased ID. The document must have every stored change, because the last holder may have written some.
    pub fn use_lease(&mut self, lease: ReplicaId) {
        let leased = salted(lease, self.salt);
        if self.missing.get(leased) == 0 {
            self.switch(leased, false);
        }
    }

    /// Makes sure that no earlier ID writes again, because the document has lost changes or passed to another user.
    pub fn restart(&mut self, fresh: Fresh<'_>) {
        self.switch(fresh(), true);
        self.salt = fresh().get();
        (self.spare, self.unverified_lease) = (None, None);
        (self.resumable, self.loan) = (None, None);
    }

    fn switch(&mut self, replica: ReplicaId, is_private: bool) {
        if std::mem::replace(&mut self.is_private, is_private) && !is_private {
            self.spare = Some(self.current);
        }
        if std::mem::replace(&mut self.current, replica) != replica {
            self.used.push(replica);
        }
    }

    /// Returns what the next [`Self::open`] in this process needs to know.
    pub fn close(&self, version: &VersionVector) -> PreviousIds {
        let verified = (!self.is_private && self.is_lease_trusted).then_some(self.current);
        // If the earlier ID can still be resumed, nothing was written this time.
        if let Some(last) = self.resumable {
            let wrote = [(last.replica, last.seq)].into_iter().collect();
            return PreviousIds {
                wrote,
                missing: self.missing.clone(),
                verified,
                private: Some(last.replica),
            };
        }
        let ids = self.used.iter().copied().chain(self.spare);
        PreviousIds {
            wrote: ids.map(|id| (id, version.get(id))).collect(),
            missing: self.missing.clone(),
            verified,
            private: self.is_private.then_some(self.current).or(self.spare),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: ReplicaId = ReplicaId::new(1);
    const PRIVATE: ReplicaId = ReplicaId::new(100);
    const OTHER: ReplicaId = ReplicaId::new(200);

    fn version(entries: &[(ReplicaId, u64)]) -> VersionVector {
        entries.iter().copied().collect()
    }

    /// Describes an intact stored document whose leased ID needs a relay's confirmation.
    fn opening(version: &VersionVector) -> Opening<'_> {
        Opening {
            lease: Some(LEASE),
            trust: Trust::Never,
            salt: 0,
            version,
            is_volatile: false,
            is_damaged: false,
        }
    }

    /// Opens a document and prepares an edit. A new random ID is `fresh`.
    fn edited(opening: &Opening<'_>, previous: &PreviousIds, fresh: ReplicaId) -> Identity {
        let mut identity = Identity::open(opening, previous, &|| fresh);
        identity.before_edit(opening.lease, opening.version, &|| fresh);
        identity
    }

    fn first_edit(opening: &Opening<'_>) -> Identity {
        edited(opening, &PreviousIds::default(), PRIVATE)
    }

    #[test]
    fn a_trusted_lease_writes_without_a_relays_confirmation() {
        let identity = first_edit(&Opening {
            trust: Trust::Always,
            ..opening(&version(&[]))
        });
        assert_eq!(identity.used(), [LEASE]);
        assert!(!identity.is_private());
    }

    #[test]
    fn a_private_id_stays_in_the_family_of_the_leased_one() {
        let stored = version(&[]);
        let salted = Opening {
            salt: 0xabcd_e000_0000_0000,
            ..opening(&stored)
        };
        let identity = edited(&salted, &PreviousIds::default(), ReplicaId::new(u64::MAX));
        assert_eq!(identity.current().get(), 0xabcd_efff_ffff_ffff);
    }

    #[test]
    fn an_untrusted_lease_is_replaced_by_a_private_id_at_the_first_edit() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = Identity::open(&opening(&stored), &PreviousIds::default(), &|| OTHER);
        assert!(identity.before_edit(Some(LEASE), &stored, &|| PRIVATE));
        assert!(!identity.before_edit(Some(LEASE), &stored, &|| OTHER));
        assert_eq!(identity.used(), [LEASE, PRIVATE]);
        assert!(identity.is_private());
    }

    #[test]
    fn a_lease_can_be_trusted_only_in_documents_with_more_than_128_ids() {
        for (ids, expected) in [(128, PRIVATE), (129, LEASE)] {
            let stored = (0..ids).map(|id| (ReplicaId::new(1_000 + id), 1)).collect();
            let identity = first_edit(&Opening {
                trust: Trust::WithManyIds,
                ..opening(&stored)
            });
            assert_eq!(identity.current(), expected);
        }
    }

    #[test]
    fn a_damaged_or_unstored_document_never_uses_the_lease() {
        let stored = version(&[]);
        let trusted = Opening {
            trust: Trust::Always,
            ..opening(&stored)
        };
        for opening in [
            Opening {
                is_damaged: true,
                ..trusted
            },
            Opening {
                is_volatile: true,
                ..trusted
            },
            Opening {
                lease: None,
                ..trusted
            },
        ] {
            assert_eq!(first_edit(&opening).used(), [PRIVATE]);
        }
    }

    #[test]
    fn an_edit_after_the_lease_was_lost_uses_a_private_id() {
        let mut identity = Identity::trusted(LEASE);
        assert!(identity.before_edit(None, &version(&[]), &|| PRIVATE));
        assert_eq!(identity.current(), PRIVATE);
    }

    #[test]
    fn the_lease_returns_if_the_relay_has_no_further_changes_under_it() {
        let mut identity = first_edit(&opening(&version(&[(LEASE, 5)])));
        let verdict = identity.verify(Some(LEASE), &version(&[(LEASE, 5), (OTHER, 9)]));
        assert_eq!(verdict, Some(Verdict::Confirmed));
        assert_eq!(identity.used(), [LEASE, PRIVATE, LEASE]);
    }

    #[test]
    fn the_lease_is_retired_if_the_relay_has_further_changes_under_it() {
        let mut identity = first_edit(&opening(&version(&[(LEASE, 5)])));
        let verdict = identity.verify(Some(LEASE), &version(&[(LEASE, 6)]));
        assert_eq!(verdict, Some(Verdict::Retire(LEASE)));
        assert_eq!(identity.current(), PRIVATE);
    }

    #[test]
    fn a_pinned_id_is_used_by_the_edits_before_and_after_the_lease_is_confirmed() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = Identity::open(&opening(&stored), &PreviousIds::default(), &|| OTHER);
        assert!(identity.pin(Some(LEASE), &stored, &|| PRIVATE));
        assert!(!identity.before_edit(Some(LEASE), &stored, &|| OTHER));
        assert_eq!(identity.verify(Some(LEASE), &stored), None);
        assert!(!identity.before_edit(Some(LEASE), &stored, &|| OTHER));
        assert_eq!(identity.current(), PRIVATE);
    }

    #[test]
    fn pinning_does_not_prevent_the_retirement_of_a_lease_that_was_used_elsewhere() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = Identity::open(&opening(&stored), &PreviousIds::default(), &|| OTHER);
        identity.pin(Some(LEASE), &stored, &|| PRIVATE);
        let verdict = identity.verify(Some(LEASE), &version(&[(LEASE, 6)]));
        assert_eq!(verdict, Some(Verdict::Retire(LEASE)));
    }

    #[test]
    fn a_pinned_lease_is_replaced_once_it_is_lost() {
        let (mut identity, stored) = (Identity::trusted(LEASE), version(&[]));
        assert!(!identity.pin(Some(LEASE), &stored, &|| OTHER));
        assert!(identity.pin(None, &stored, &|| PRIVATE));
        assert_eq!(identity.current(), PRIVATE);
    }

    #[test]
    fn an_unstored_document_resumes_its_id_only_if_it_was_not_pinned_before_the_download() {
        let (empty, downloaded) = (version(&[]), version(&[(PRIVATE, 3)]));
        let volatile = Opening {
            is_volatile: true,
            ..opening(&empty)
        };
        let previous = first_edit(&volatile).close(&downloaded);
        // Reading the ID without an edit must not forget the earlier one.
        let mut reader = Identity::open(&volatile, &previous, &|| OTHER);
        reader.pin(None, &empty, &|| OTHER);
        let previous = reader.close(&empty);
        for (when_pinned, expected) in [(&downloaded, PRIVATE), (&empty, OTHER)] {
            let mut identity = Identity::open(&volatile, &previous, &|| OTHER);
            identity.pin(None, when_pinned, &|| OTHER);
            assert!(!identity.pin(None, &downloaded, &|| OTHER));
            assert!(!identity.before_edit(None, &downloaded, &|| OTHER));
            assert_eq!(identity.current(), expected);
        }
    }

    #[test]
    fn a_lease_that_was_replaced_while_unconfirmed_does_not_return() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = first_edit(&opening(&stored));
        assert_eq!(identity.verify(Some(OTHER), &stored), None);
        assert_eq!(identity.current(), PRIVATE);
    }

    #[test]
    fn a_sync_before_the_first_edit_avoids_a_private_id() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = Identity::open(&opening(&stored), &PreviousIds::default(), &|| PRIVATE);
        assert_eq!(identity.verify(Some(LEASE), &stored), None);
        assert!(!identity.before_edit(Some(LEASE), &stored, &|| PRIVATE));
        assert_eq!(identity.used(), [LEASE]);
    }

    #[test]
    fn a_lease_is_trusted_after_reopening_only_if_it_was_before() {
        let stored = version(&[(LEASE, 5)]);
        let unconfirmed = Identity::open(&opening(&stored), &PreviousIds::default(), &|| OTHER);
        for (identity, expected) in [(Identity::trusted(LEASE), LEASE), (unconfirmed, PRIVATE)] {
            let previous = identity.close(&stored);
            assert_eq!(
                edited(&opening(&stored), &previous, PRIVATE).current(),
                expected
            );
        }
    }

    #[test]
    fn two_copies_of_a_storage_that_no_relay_checks_write_under_different_ids() {
        let stored = (0..1_000)
            .map(|id| (ReplicaId::new(1_000 + id), 1))
            .collect();
        for (has_relay, has_synced) in [(false, false), (false, true), (true, false)] {
            let copy = Opening {
                trust: Trust::WithManyIds.for_copy(has_relay, has_synced),
                ..opening(&stored)
            };
            for fresh in [PRIVATE, OTHER] {
                assert_eq!(
                    edited(&copy, &PreviousIds::default(), fresh).current(),
                    fresh
                );
            }
        }
    }

    #[test]
    fn sessions_without_a_relay_leave_half_of_a_documents_ids_unused() {
        for trust in [Trust::WithManyIds, Trust::Never] {
            for (ids, expected) in [(16_384, PRIVATE), (16_385, LEASE)] {
                let stored = (0..ids).map(|id| (ReplicaId::new(1_000 + id), 1)).collect();
                let identity = first_edit(&Opening {
                    trust: trust.for_copy(false, false),
                    ..opening(&stored)
                });
                assert_eq!(identity.current(), expected);
            }
        }
    }

    #[test]
    fn a_copy_that_a_relay_checks_keeps_the_shells_trust() {
        assert_eq!(Trust::WithManyIds.for_copy(true, true), Trust::WithManyIds);
        assert_eq!(Trust::Never.for_copy(true, false), Trust::Never);
    }

    #[test]
    fn a_reopened_document_reuses_its_private_id() {
        let stored = version(&[(PRIVATE, 3)]);
        let previous = first_edit(&opening(&version(&[]))).close(&stored);
        assert_eq!(
            edited(&opening(&stored), &previous, OTHER).current(),
            PRIVATE
        );
    }

    #[test]
    fn a_document_reopened_without_its_last_changes_uses_none_of_its_earlier_ids() {
        let previous = first_edit(&opening(&version(&[]))).close(&version(&[(PRIVATE, 3)]));
        let stored = version(&[(PRIVATE, 2)]);
        let trusted = Opening {
            trust: Trust::Always,
            ..opening(&stored)
        };
        assert_eq!(edited(&trusted, &previous, OTHER).used(), [OTHER]);
    }

    #[test]
    fn a_lease_whose_changes_were_not_stored_stays_unused_through_further_opens() {
        let (stored, repaired) = (version(&[(LEASE, 1)]), version(&[(LEASE, 2)]));
        let trusted = |version| Opening {
            trust: Trust::Always,
            ..opening(version)
        };
        let mut previous = Identity::trusted(LEASE).close(&repaired);
        for _ in 0..3 {
            let mut identity = edited(&trusted(&stored), &previous, PRIVATE);
            identity.use_lease(LEASE);
            assert_eq!(identity.used(), [PRIVATE]);
            previous = identity.close(&stored);
        }
        assert_eq!(
            edited(&trusted(&repaired), &previous, OTHER).used(),
            [LEASE]
        );
    }

    #[test]
    fn an_unstored_document_resumes_its_id_only_after_downloading_all_changes_under_it() {
        let empty = version(&[]);
        let volatile = Opening {
            is_volatile: true,
            ..opening(&empty)
        };
        let previous = first_edit(&volatile).close(&version(&[(PRIVATE, 3)]));
        // Opening and closing without an edit must not forget the ID.
        let previous = Identity::open(&volatile, &previous, &|| OTHER).close(&empty);
        for (downloaded, expected) in [(3, PRIVATE), (2, OTHER)] {
            let mut identity = Identity::open(&volatile, &previous, &|| OTHER);
            identity.before_edit(None, &version(&[(PRIVATE, downloaded)]), &|| OTHER);
            assert_eq!(identity.current(), expected);
            assert_eq!(identity.writes_before_sync, expected == OTHER);
        }
    }

    #[test]
    fn a_salt_changes_the_id_in_the_document_but_not_the_id_to_retire() {
        let (empty, in_document) = (version(&[]), salted(LEASE, 6));
        assert_ne!(in_document, LEASE);
        let mut identity = first_edit(&Opening {
            salt: 6,
            ..opening(&empty)
        });
        assert_eq!(identity.used()[0], in_document);
        let verdict = identity.verify(Some(LEASE), &version(&[(in_document, 1)]));
        assert_eq!(verdict, Some(Verdict::Retire(LEASE)));
    }

    #[test]
    fn after_a_restart_neither_the_private_nor_the_leased_id_writes_again() {
        let stored = version(&[(LEASE, 5)]);
        let mut identity = first_edit(&opening(&stored));
        identity.restart(&|| OTHER);
        assert_eq!(identity.verify(Some(LEASE), &stored), None);
        assert_eq!(identity.current(), OTHER);
        identity.use_lease(LEASE);
        assert!(![LEASE, PRIVATE].contains(&identity.current()));
    }
}
