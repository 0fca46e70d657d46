//! Decides which stored copies may sync with this client's relays.
//!
//! A copy's *home* is the addresses of the relays that it has synced with. Opening a copy, or a workspace over it, without any of those
//! addresses raises a *doubt*. The client then syncs nothing until a probe shows that the relay is related to that home.

use driftwood_sync::{DocumentName, Scope};

use super::Core;
use crate::origin::{CopyOrigin, KnownRelays};

/// Takes the place of a home in [`KnownRelays::related`], and says that the app has moved copies to this client's relays.
pub(crate) const MOVED: &str = "moved";

#[derive(Default)]
pub(crate) struct Provenance {
    /// Read when a copy first needs it.
    pub(crate) known: Option<KnownRelays>,
    /// The open documents and workspaces that have another home, each with that home.
    doubts: Vec<(Scope, String)>,
    /// The homes that this client has found related or unrelated to its relays.
    verdicts: Vec<(String, bool)>,
}

impl Provenance {
    pub(crate) fn doubts(&self) -> &[(Scope, String)] {
        &self.doubts
    }

    pub(crate) fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    /// Returns whether the doubt is the first, so that the links must go to probes.
    pub(crate) fn add_doubt(&mut self, doubt: (Scope, String)) -> bool {
        let is_first = self.doubts.is_empty();
        if !self.doubts.contains(&doubt) {
            self.doubts.push(doubt);
        }
        is_first
    }

    /// Returns whether the last doubt has ended, so that the links can return to the protocol.
    pub(crate) fn end_doubts(&mut self, has_ended: &dyn Fn(&(Scope, String)) -> bool) -> bool {
        let had_doubts = self.has_doubts();
        self.doubts.retain(|it| !has_ended(it));
        had_doubts && !self.has_doubts()
    }

    /// Returns the home of an open document, if it is in doubt.
    pub(crate) fn home_of(&self, name: &DocumentName) -> Option<String> {
        let is_own = |it: &Scope| matches!(it, Scope::Name(it) if **it == *name.as_str());
        let doubt = self.doubts.iter().find(|it| is_own(&it.0));
        doubt.map(|it| it.1.clone())
    }

    /// Returns whether a home is related, if that has been decided.
    pub(crate) fn verdict(&self, home: &str) -> Option<bool> {
        self.verdicts.iter().rfind(|it| it.0 == home).map(|it| it.1)
    }

    pub(crate) fn add_verdict(&mut self, home: &str, is_related: bool) {
        self.verdicts.push((home.to_owned(), is_related));
    }

    /// Forgets what was read for the previous user, whose copies may also have lacked the evidence that the next user's have.
    pub(crate) fn change_user(&mut self) {
        self.known = None;
        self.verdicts.retain(|it| it.1);
    }
}

impl<E> Core<E> {
    /// Replaces the address of the one relay, and forgets all that was decided about the previous one.
    pub(crate) fn set_relay(&mut self, address: &str) {
        self.setup_mut().relays = vec![address.to_owned()];
        self.provenance.doubts.clear();
        self.provenance.verdicts.clear();
        self.probes.cancel();
    }

    /// Returns whether the app has set [`Setup::new_relay`](crate::setup::Setup) for these relays, in this session or an earlier one.
    /// Without an outbox, the storage has one home, which moves as a whole.
    pub(crate) fn accepts_moves(&self) -> bool {
        let has_moved = |it: &KnownRelays| it.related.iter().any(|home| home == MOVED);
        self.options.has_outbox()
            && (self.setup.new_relay || self.provenance.known.as_ref().is_some_and(has_moved))
    }

    pub(crate) fn is_moving(&self, copy: &CopyOrigin) -> bool {
        let own = self.setup.origin();
        let Some(known) = self.provenance.known.as_ref().filter(|_| !own.is_local()) else {
            return false;
        };
        // A bulk download has no origin, and the outbox entry of its move hides its home.
        let is_queued = copy.recorded().is_none() && !copy.outbox.is_empty();
        is_queued || copy.home(&own, known).is_some()
    }

    /// Returns a copy's home, unless this client's relays are known to be related to it.
    pub(crate) fn doubtful_home(&self, copy: &CopyOrigin) -> Option<String> {
        // A client without a relay has made this copy, even if a listing covers it: a download has acknowledgements.
        let is_local = copy.recorded().is_none() && copy.outbox.is_empty();
        if self.options.has_outbox() && is_local && copy.acknowledged.is_empty() {
            return None;
        }
        let (own, unknown) = (self.setup.origin(), KnownRelays::default());
        let known = self.provenance.known.as_ref().unwrap_or(&unknown);
        let home = copy.home(&own, known).filter(|_| !own.is_local())?;
        let is_related = known.related.iter().any(|it| it == home)
            || self.provenance.verdict(home) == Some(true);
        (!is_related).then(|| home.to_owned())
    }
}
