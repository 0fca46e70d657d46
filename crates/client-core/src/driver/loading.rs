//! Makes the app wait for what this device has never loaded, so that it does not take a document or a list for empty.
//!
//! Each wait lasts only while a relay can answer. It ends without an error if the client is offline or refused, or if the relay
//! stays silent. The status then shows that nothing has loaded.

use driftwood_sync::{DocumentName, Liveness};

use super::io::{Content as _, Shell};
use super::{Document, Driver, State, Workspace};
use crate::client::Core;
use crate::client::answers::{Observation, RelayWait};
use crate::workspace::Knowledge;

/// The state of the thing that a wait is for.
pub(super) enum Step {
    Done,
    /// It is pending. The number is zero until its download begins, and changes while that progresses.
    Pending(u64),
}

impl<S: Shell> Driver<S> {
    /// Waits until `step` is done, or no relay can be expected to answer.
    pub(super) async fn while_relay_answers(&self, mut step: impl FnMut() -> Step) {
        let (shell, cuts) = (self.shell(), self.core().connection.cuts);
        let mut wait = RelayWait::new(shell.now());
        while let Step::Pending(progress) = step() {
            self.redial_if_cut(cuts);
            if wait.is_new() {
                self.end_backoff();
            }
            // The token function may replace an expired token at once.
            let may_retry =
                self.login_retry_deadline().is_some() && !self.core().connection.has_token_failed;
            // Successive calls wait only once for a connection that does not come up.
            let is_stalled =
                self.core().answers.is_silent && self.connectivity().0 != State::Online;
            if !(self.may_reach_relay() || may_retry) || is_stalled || self.is_suspended() {
                return;
            }
            let seen = Observation {
                now: shell.now(),
                progress,
                handshake_steps: shell.handshake_steps(),
                awaits_token: self.awaits_token(),
            };
            if !self.core_mut().keeps_waiting(&mut wait, seen) {
                return;
            }
            self.next_event_until(wait.due).await;
        }
    }

    /// Returns a function that tells whether the news that the relays have now has arrived. A relay delays the news of changes, and
    /// sends it before it answers a check. Overlapping waits share their checks.
    fn news(&self) -> impl Fn() -> bool + '_ {
        let needed = self.core().answers.next_check();
        move || {
            if self.liveness() == Liveness::Confirmed && self.core_mut().answers.confirm(needed) {
                self.update(Core::check_links);
            }
            self.core().answers.has_checked(needed)
        }
    }
}

impl<S: Shell> Document<S> {
    /// Returns whether opening the document must [wait](Self::download), because it has no content yet, or only the start of it.
    pub fn needs_download(&self) -> bool {
        let client = &self.client;
        let is_partial =
            || !self.progress().is_loaded && client.node().download_progress(&self.name).is_some();
        client.options.settings.has_relay && (self.content().version().is_empty() || is_partial())
    }

    /// Waits until the document has what a relay has now, for as long as one answers.
    pub async fn download(&self, is_cancelled: &dyn Fn() -> bool) {
        let (client, name) = (&self.client, &self.name);
        // An answer to a request from before this call says nothing about the changes that are on their way.
        let is_old = !std::mem::take(&mut self.state_mut().is_just_opened)
            || client.node().is_synced(name)
            || client.core().answers.may_be_abandoned();
        let has_news = is_old.then(|| client.news());
        let step = || {
            if !self.is_open() || is_cancelled() {
                return Step::Done;
            }
            if !client.node().is_synced(name) {
                let received = client.node().download_progress(name);
                return match self.progress().fault {
                    Some(_) if self.refusal().is_some() || self.has_storage_fault() => Step::Done,
                    _ => Step::Pending(received.map_or(0, |it| it.0 + 1)),
                };
            }
            let is_current = has_news.as_ref().is_none_or(|it| it());
            // The first relay to answer may lag behind another.
            let may_follow = self.content().version().is_empty()
                && (client.node().awaits_download(name) || client.is_listed_without_copy(name));
            if is_current && !may_follow {
                Step::Done
            } else {
                Step::Pending(client.node().receiving(name).map_or(0, |it| it.0))
            }
        };
        client.while_relay_answers(step).await;
    }

    fn has_storage_fault(&self) -> bool {
        self.progress().fault == Some(crate::progress::Fault::Storage)
    }
}

impl<S: Shell> Workspace<S> {
    /// Returns whether opening the workspace must [wait](Self::download_listing), because no listing has given it a name yet.
    pub fn needs_listing(&self) -> bool {
        let is_empty = || self.listing_status().documents == 0;
        let lacks_rows = self.has_rows() && !self.is_filled();
        self.client.options.settings.has_relay && (!self.has_listing() || is_empty() || lacks_rows)
    }

    /// Waits for the relay's listing, for as long as a relay answers.
    pub async fn download_listing(&self, is_cancelled: &dyn Fn() -> bool) {
        let step = || {
            let status = self.listing_status();
            if status.listed || status.error.is_some() || self.has_ended() || is_cancelled() {
                return Step::Done;
            }
            Step::Pending(status.documents.saturating_sub(status.stored) as u64)
        };
        self.client.while_relay_answers(step).await;
    }

    /// Waits for the downloads that the summaries need, for as long as a relay answers.
    pub async fn download_documents(&self) {
        let step = || {
            let status = self.listing_status();
            let needs_copies = !self.has_rows() || self.downloads_rows();
            let is_complete = status.listed && !(needs_copies && self.pending_downloads() > 0);
            if is_complete || status.error.is_some() || self.has_ended() {
                return Step::Done;
            }
            Step::Pending(status.stored as u64)
        };
        self.client.while_relay_answers(step).await;
    }

    /// Returns whether the relay's listing lacks a name. The relay may have created the document since it last sent news.
    pub(super) fn is_unlisted(&self, name: &DocumentName) -> bool {
        self.client.options.settings.has_relay
            && self.client.core().knowledge(&self.prefix, name) == Knowledge::Absent
    }

    /// Waits until the listing shows the documents that the relay has now, for as long as a relay answers.
    pub(super) async fn refresh_listing(&self) {
        let has_news = self.client.news();
        let step = || {
            if self.has_ended() || has_news() {
                Step::Done
            } else {
                Step::Pending(0)
            }
        };
        self.client.while_relay_answers(step).await;
    }
}
