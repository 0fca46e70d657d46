//! One open workspace: keeps its index equal to a relay's listing, and queues the documents that differ.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeSet;

use crate::algo::riblt::Sketch;
use crate::base::encryption::is_reserved;
use crate::base::error::{ErrorCode, ProtocolError, Reporter};
use crate::base::hash::{HashKey, mix};
use crate::base::ids::{DocumentName, LinkId, NAME_BYTES_MAX};
use crate::base::time::Time;
use crate::protocol::event::{DocumentUpdate, Event};
use crate::protocol::workspace::{
    CURSOR_BYTES_MAX, ListingStatus, Rows, SUBSCRIBE_SYMBOLS_MAX, Summary, WORKSPACES_MAX,
    WorkspaceMessage,
};
use crate::replication::uplink;
use crate::state::context::Context;
use crate::state::keyring::HELD;
use crate::workspace::downloads::Downloads;
use crate::workspace::entry::{DocumentState, Keep, WorkspaceEntry};
use crate::workspace::index::{Index, WorkspaceStatus};

/// The number of symbols in the first set reconciliation sketch, enough to decode about 40 changed documents.
const FIRST_SYMBOLS: usize = 128;
/// The factor by which the set reconciliation sketch grows after the relay has failed to decode it.
const SKETCH_GROWTH: usize = 4;
/// The time after which a refused subscription is requested again.
const RESUBSCRIBE_DELAY: Duration = Duration::from_secs(30);
/// The longest time for which new encrypted documents wait while the keys are tried on the listed ones. It must outlast
/// the ten seconds after which a tab takes over the downloads of a frozen one.
const KEY_TRIAL_TIME: Duration = Duration::from_secs(15);
/// How long the trial waits for downloads to be switched on. A tab does that once it is elected, which can follow the listing.
const ELECTION_TIME: Duration = Duration::from_secs(1);

/// A client's settings for the downloads and the listing of a workspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    /// Which documents it stores.
    pub keep: Keep,
    /// Whether it lists each document's [fields](WorkspaceEntry::fields).
    pub has_rows: bool,
    /// Whether it also downloads the [kept](crate::Node::keep_workspace_documents) documents.
    pub downloads_kept: bool,
}

impl From<Keep> for Interest {
    fn from(keep: Keep) -> Self {
        Self {
            keep,
            has_rows: false,
            downloads_kept: false,
        }
    }
}

/// A workspace's listing, as the I/O layer persists it.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The entries.
    pub entries: Vec<WorkspaceEntry>,
    /// The [cursor](crate::Node::workspace_cursor), or nothing.
    pub cursor: Vec<u8>,
    /// The relay's [selection](crate::FieldSelector::describe) that the entries' fields follow.
    pub selection: Option<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A `Subscribe` is due as soon as there is a relay.
    Unsubscribed,
    Listing,
    Live,
    Refused(ErrorCode),
}

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Workspace {
    pub(super) prefix: Arc<str>,
    pub(crate) index: Index,
    pub(super) downloads: Downloads,
    /// The number of the last `Subscribe`, or 0.
    pub(super) request: u64,
    /// Whether the workspace has changed since the last `Event::Workspace`.
    pub(super) changed: bool,
    /// See [`Node::workspace_cursor`](crate::Node::workspace_cursor).
    pub(crate) cursor: Vec<u8>,
    /// Whether the subscription has asked the relay to push deltas.
    gets_deltas: bool,
    interest: Interest,
    /// See [`Listing::selection`].
    pub(crate) selection: Option<Arc<str>>,
    /// See [`WorkspaceStatus::awaits_rows`].
    awaits_rows: bool,
    phase: Phase,
    /// When a refused subscription is requested again.
    resubscribe_at: Option<Time>,
    symbols: usize,
    /// Entries to mark as missing when the running listing completes, unless one of the relay's `Listing` messages
    /// contains them.
    unconfirmed: BTreeSet<DocumentName>,
    /// The documents whose last download reached memory but not storage.
    unstored: BTreeSet<DocumentName>,
    /// See [`Node::fetch_workspace_updates`](crate::Node::fetch_workspace_updates).
    fetches_updates: bool,
    /// The documents whose copy equalled the relay's until the relay listed a change. They have nothing to upload.
    behind: BTreeSet<DocumentName>,
    /// See [`Self::is_trying_keys`].
    key_trial_end: Option<Time>,
    election_end: Option<Time>,
}

impl Workspace {
    pub(super) fn new(cx: &Context, prefix: &str, interest: Interest, mut stored: Listing) -> Self {
        if stored.cursor.len() > CURSOR_BYTES_MAX {
            stored.cursor.clear();
        }
        let mut index = Index::default();
        for entry in stored.entries {
            if cx.keyring.covers(prefix, entry.name().as_str())
                && entry.state() != DocumentState::Absent
            {
                index.load(entry);
            }
        }
        let mut workspace = Self {
            prefix: prefix.into(),
            index,
            downloads: Downloads::default(),
            request: 0,
            changed: true,
            cursor: stored.cursor,
            gets_deltas: false,
            interest,
            selection: stored.selection,
            awaits_rows: false,
            phase: Phase::Unsubscribed,
            resubscribe_at: None,
            symbols: FIRST_SYMBOLS,
            unconfirmed: BTreeSet::new(),
            unstored: BTreeSet::new(),
            fetches_updates: false,
            behind: BTreeSet::new(),
            key_trial_end: None,
            election_end: None,
        };
        workspace.plan_downloads();
        workspace
    }

    pub(super) fn contains(&self, cx: &Context, name: &DocumentName) -> bool {
        cx.keyring.covers(&self.prefix, name.as_str())
    }

    /// Whether the index has the relay's listing, rather than a stored one.
    pub(super) fn is_listed(&self) -> bool {
        self.phase == Phase::Live
    }

    pub(super) fn try_keys(&mut self, cx: &Context) {
        self.key_trial_end = is_reserved(&self.prefix).then_some(cx.now + KEY_TRIAL_TIME);
        self.election_end = None;
        self.downloads.tried = self.key_trial_end.map(|_| BTreeSet::new());
    }

    /// Whether the listed documents may yet show that the keys are wrong or outdated. One decrypted record shows that they are not
    /// wrong. A rotation may have reached only some documents, so each outdated copy must be tried.
    pub(super) fn is_trying_keys(&mut self, cx: &Context) -> bool {
        let has_read = {
            let mut vaults = cx
                .keyring
                .vaults
                .iter()
                .filter(|it| it.covers(&self.prefix));
            (vaults.next().and_then(|it| it.read_on)).is_some_and(|it| cx.links.contains_key(&it))
        };
        if self.key_trial_end.is_some() && self.phase == Phase::Live {
            self.election_end.get_or_insert(cx.now + ELECTION_TIME);
        }
        let may_be_elected = self.election_end.is_some_and(|it| cx.now < it);
        let keep = if may_be_elected {
            Keep::All
        } else {
            self.interest.keep
        };
        let mut tried = self.downloads.tried.take().unwrap_or_default();
        for key in cx
            .documents
            .open()
            .take_while(|_| self.key_trial_end.is_some())
        {
            let name = cx.documents.get(key).map(|it| &it.name);
            tried.extend(name.filter(|it| uplink::is_synced(cx, it)).cloned());
        }
        let is_untried = |it: &WorkspaceEntry| {
            it.is_listed()
                && it.is_stale(keep)
                && (it.is_stored() || !has_read)
                && !cx.keyring.locks.contains_key(it.name())
                && !tried.contains(it.name())
        };
        self.key_trial_end = self.key_trial_end.filter(|&end| match self.phase {
            _ if cx.now >= end => false,
            Phase::Listing => true,
            Phase::Live => self.index.entries().any(is_untried),
            Phase::Unsubscribed | Phase::Refused(_) => false,
        });
        self.downloads.tried = self.key_trial_end.map(|_| tried);
        // A busy link or a failing authorization service delays the subscription, with which the trial begins.
        let is_delayed = matches!(
            self.phase,
            Phase::Unsubscribed | Phase::Refused(ErrorCode::ACCESS_UNAVAILABLE)
        );
        self.key_trial_end.is_some() || is_delayed && is_reserved(&self.prefix)
    }

    /// Prefers the error of an unreadable document to that of the documents which it holds back.
    fn lock_error(&self, cx: &Context) -> Option<ProtocolError> {
        let stale = || (cx.keyring.locks.iter()).filter(|it| self.is_stale(it.0));
        let cause = stale().find(|it| it.1.refusal != HELD);
        cause.or_else(|| stale().next()).map(|it| it.1.error())
    }

    pub(crate) fn status(&self, cx: &Context) -> WorkspaceStatus {
        let (pending, failed) = self.downloads.counts(cx);
        let error = match self.phase {
            Phase::Refused(code) => Some(ProtocolError {
                code,
                value: if code == ErrorCode::LIMIT_WORKSPACES {
                    WORKSPACES_MAX as u64
                } else {
                    0
                },
                reporter: Reporter::Peer,
            }),
            _ => self.lock_error(cx),
        };
        WorkspaceStatus {
            pending,
            failed,
            listed: self.phase == Phase::Live,
            awaits_rows: self.awaits_rows,
            error,
            ..self.index.totals()
        }
    }

    pub(super) fn set_interest(&mut self, interest: Interest) {
        if std::mem::replace(&mut self.interest, interest).has_rows != interest.has_rows {
            self.reset(None);
        }
        self.plan_downloads();
    }

    pub(crate) fn set_kept(&mut self, choices: &[(DocumentName, bool)]) {
        for (name, is_kept) in choices {
            let lacks_copy = |index: &Index| index.get(name).is_some_and(|it| !it.is_stored());
            if self.index.set_kept(name, *is_kept) && lacks_copy(&self.index) {
                self.schedule(name);
            }
        }
    }

    /// Whether a document must be downloaded or synced.
    fn wants(&self, entry: &WorkspaceEntry) -> bool {
        let is_kept = self.interest.downloads_kept && self.index.is_kept(entry.name());
        entry.is_stale(if is_kept {
            Keep::All
        } else {
            self.interest.keep
        })
    }

    /// Rebuilds the download queue.
    fn plan_downloads(&mut self) {
        self.changed = true;
        for entry in self.index.entries() {
            if self.wants(entry) {
                self.downloads.enqueue(entry, self.is_update(entry));
            } else {
                self.downloads.dequeue(entry.name());
            }
        }
    }

    pub(crate) fn set_fetches_updates(&mut self, fetches: bool) {
        if std::mem::replace(&mut self.fetches_updates, fetches) != fetches {
            self.plan_downloads();
        }
    }

    fn is_update(&self, entry: &WorkspaceEntry) -> bool {
        self.fetches_updates && self.behind.contains(entry.name())
    }

    /// Abandons the current subscription. If `error` is `None`, the workspace subscribes again.
    pub(super) fn reset(&mut self, error: Option<ErrorCode>) {
        let error = (self.prefix.len() > NAME_BYTES_MAX)
            .then_some(ErrorCode::LimitName)
            .or(error);
        self.phase = error.map_or(Phase::Unsubscribed, Phase::Refused);
        self.resubscribe_at = None;
        self.symbols = FIRST_SYMBOLS;
        self.unconfirmed.clear();
        self.awaits_rows = false;
        self.changed = true;
        for name in self.downloads.cancel_requests() {
            self.schedule(&name);
        }
    }

    /// Subscribes again if the relay refused the subscription because the connection had too many workspaces.
    pub(super) fn retry_over_limit(&mut self) {
        if self.phase == Phase::Refused(ErrorCode::LIMIT_WORKSPACES) {
            self.reset(None);
        }
    }

    /// Subscribes again if the relay has denied the right to, or with `all` also if it has accepted the subscription.
    pub(super) fn relist(&mut self, all: bool) {
        match self.phase {
            Phase::Refused(code) if code != ErrorCode::Forbidden => {}
            Phase::Refused(_) => self.reset(None),
            _ if all => self.reset(None),
            _ => {}
        }
    }

    pub(crate) fn forget_rights(&mut self) {
        let entries = self.index.entries();
        let restricted = entries.filter(|it| it.forbidden || it.is_read_only());
        for name in restricted.map(|it| it.name().clone()).collect::<Vec<_>>() {
            self.cursor.clear();
            self.update(&name, &|entry| {
                entry.forbidden = false;
                if let Summary::Stored { read_only, .. } = &mut entry.remote {
                    *read_only = false;
                }
            });
        }
    }

    /// Sends the subscription request and starts the downloads, if they are due. `link` is the link to the relay, or `None`
    /// if no relay is connected or the link is congested or paused.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context,
        link: Option<LinkId>,
        last_request: &mut u64,
    ) {
        for name in &self.downloads.take_retries(cx.now) {
            self.schedule(name);
        }
        let is_due = self.resubscribe_at.take_if(|at| cx.now >= *at).is_some();
        match (link, self.phase) {
            (Some(link), Phase::Unsubscribed) => {
                self.phase = Phase::Listing;
                self.try_keys(cx);
                self.subscribe(cx, link, last_request);
            }
            // Asking the same relay again cannot change this answer.
            (_, Phase::Refused(ErrorCode::LimitName)) => {}
            // The refusal stays in the status until the relay sends a listing.
            (Some(link), Phase::Refused(_)) if is_due => self.subscribe(cx, link, last_request),
            (Some(_), Phase::Refused(_)) => {
                self.resubscribe_at
                    .get_or_insert(cx.now + RESUBSCRIBE_DELAY);
            }
            (Some(link), Phase::Live) => {
                self.request_deltas(cx, link);
                let only_listed = self.key_trial_end.is_some() && self.is_trying_keys(cx);
                (self.downloads).start(cx, &self.index, (link, self.request), only_listed);
            }
            _ => {}
        }
        if std::mem::take(&mut self.changed) {
            cx.events.push(Event::Workspace {
                prefix: self.prefix.clone(),
            });
        }
    }

    /// Asks for pushed deltas while this client keeps and updates every copy. Any other client would discard most of them.
    fn request_deltas(&mut self, cx: &mut Context, link: LinkId) {
        let is_on =
            self.fetches_updates && self.interest.keep == Keep::All && !is_reserved(&self.prefix);
        if std::mem::replace(&mut self.gets_deltas, is_on) != is_on {
            let request = self.request;
            (cx.outputs).send_workspace(link, &WorkspaceMessage::PushDeltas { request, is_on });
        }
    }

    /// Selects the deltas of a `Listing` message whose copies are current until that message is applied.
    pub(super) fn updates_in(
        &self,
        entries: &[(DocumentName, Summary)],
        deltas: Vec<(usize, Vec<Arc<[u8]>>)>,
    ) -> Vec<DocumentUpdate> {
        let mut updates = Vec::new();
        for (index, deltas) in deltas {
            if let Some((name, Summary::Stored { digest, .. })) = entries.get(index)
                && self.gets_deltas
                && self.is_current(name)
            {
                let (name, digest) = (name.clone(), *digest);
                updates.push(DocumentUpdate {
                    name,
                    digest,
                    deltas,
                });
            }
        }
        updates
    }

    /// Passes pushed deltas to the I/O layer, in place of fetching their documents.
    pub(super) fn start_updates(&mut self, cx: &mut Context, mut documents: Vec<DocumentUpdate>) {
        documents.retain(|it| self.downloads.start_pushed(cx, &it.name, &it.deltas));
        if !documents.is_empty() {
            cx.events.push(Event::Pushed { documents });
        }
    }

    /// Whether a document is live, and its copy equals the listed version.
    fn is_current(&self, name: &DocumentName) -> bool {
        self.index.get(name).is_some_and(|it| {
            it.is_stored()
                && it.is_listed()
                && !it.is_stale(Keep::All)
                && it.state() == DocumentState::Live
        })
    }

    /// When a download or the subscription is next tried again.
    pub(super) fn retry_at(&self, now: Time) -> Option<Time> {
        let trial = (self.key_trial_end).map(|end| {
            self.election_end
                .filter(|it| *it > now)
                .map_or(end, |it| it.min(end))
        });
        let times = [self.downloads.retry_at, self.resubscribe_at, trial];
        times.into_iter().flatten().min()
    }

    /// The hash key for set reconciliation. It differs for each request, so that a hash collision does not persist.
    fn key(&self, cx: &Context) -> u64 {
        mix(cx.config.node.0 ^ self.request)
    }

    fn subscribe(&mut self, cx: &mut Context, link: LinkId, last_request: &mut u64) {
        *last_request += 1;
        self.request = *last_request;
        self.gets_deltas = false;
        let key = self.key(cx);
        // If the set reconciliation sketch would be too large, request the whole listing instead. At two symbols per entry,
        // the sketch is already about as large as the listing.
        let known = self.index.entries().filter(|it| !self.lacks_fields(it));
        if self.symbols > SUBSCRIBE_SYMBOLS_MAX.min(2 * known.count()) {
            self.symbols = 0;
            self.unconfirm(key, &|_| true);
        }
        let mut sketch = Sketch::new(HashKey([key, 0]), self.symbols);
        for entry in self.index.entries() {
            if self.lacks_fields(entry) {
                self.unconfirmed.insert(entry.name().clone());
            } else if let Some(item) = entry.remote.item(key, entry.name()) {
                sketch.toggle(item);
            }
        }
        let selection = self.selection.as_deref().map_or(0, Rows::hash);
        let message = WorkspaceMessage::Subscribe {
            request: self.request,
            prefix: self.prefix.clone(),
            key,
            symbols: sketch.symbols().to_vec(),
            cursor: self.cursor.clone(),
            selection: self.interest.has_rows.then_some(selection),
        };
        // A sketch is random, so it is not compressed.
        cx.outputs.send_frame(link, None, message.encode());
    }

    /// Whether a listed entry must be sent again for its fields. The sketch and the checksum leave it out.
    fn lacks_fields(&self, entry: &WorkspaceEntry) -> bool {
        self.interest.has_rows && entry.is_listed() && entry.fields.is_none()
    }

    /// Drops all fields, because the relay now selects others. It then sends every entry.
    fn set_selection(&mut self, selection: Arc<str>) {
        self.selection = Some(selection);
        self.unconfirm(0, &|_| true);
        for name in &self.unconfirmed {
            self.index.update(name, &|entry| entry.fields = None);
        }
    }

    fn unconfirm(&mut self, key: u64, is_stale: &dyn Fn(u64) -> bool) {
        for entry in self.index.entries() {
            if entry.remote.item(key, entry.name()).is_some_and(is_stale) {
                self.unconfirmed.insert(entry.name().clone());
            }
        }
    }

    pub(super) fn on_listing(
        &mut self,
        cx: &Context,
        status: ListingStatus,
        stale: &[u64],
        (entries, rows): (&[(DocumentName, Summary)], Option<Rows>),
        (cursor, checksum): (Vec<u8>, Option<u64>),
    ) {
        let is_listing = matches!(status, ListingStatus::Partial | ListingStatus::Complete);
        if is_listing && matches!(self.phase, Phase::Refused(_)) {
            (self.phase, self.resubscribe_at) = (Phase::Listing, None);
            self.try_keys(cx);
        }
        let key = self.key(cx);
        if !stale.is_empty() {
            self.unconfirm(key, &|item| stale.binary_search(&item).is_ok());
        }
        let Rows { selection, fields } = rows.unwrap_or_default();
        if let Some(selection) = selection {
            self.set_selection(selection);
        }
        for (index, (name, summary)) in entries.iter().enumerate() {
            if self.contains(cx, name) {
                self.unconfirmed.remove(name);
                self.set_remote(cx, name, (*summary, fields.get(index)), false);
            }
        }
        let awaits_rows = self.interest.has_rows && status == ListingStatus::Partial;
        self.changed |= std::mem::replace(&mut self.awaits_rows, awaits_rows) != awaits_rows;
        if checksum.is_some_and(|it| it != self.checksum(key)) {
            // The cursor has missed a difference. A sketch finds it.
            self.cursor.clear();
            return self.reset(None);
        }
        if status == ListingStatus::Complete {
            self.cursor = cursor;
        }
        match status {
            ListingStatus::Complete if self.phase == Phase::Listing => {
                self.unlist_unconfirmed(cx, false);
                self.phase = Phase::Live;
                self.plan_downloads();
            }
            ListingStatus::Partial | ListingStatus::Complete => {}
            ListingStatus::NeedSymbols => {
                let symbols =
                    self.symbols.clamp(FIRST_SYMBOLS, SUBSCRIBE_SYMBOLS_MAX) * SKETCH_GROWTH;
                self.reset(None);
                self.symbols = symbols;
            }
            ListingStatus::Restart => self.reset(None),
            ListingStatus::Forbidden => {
                for entry in self.index.entries() {
                    // Keep a document that is open and synced: an authorization endpoint may have granted access
                    // to it individually, although the prefix is forbidden.
                    let is_shared =
                        entry.remote == Summary::Missing && uplink::is_synced(cx, entry.name());
                    if entry.remote != Summary::Purged && !is_shared {
                        self.unconfirmed.insert(entry.name().clone());
                    }
                }
                self.unlist_unconfirmed(cx, true);
                self.reset(Some(ErrorCode::Forbidden));
            }
            ListingStatus::Unavailable => self.reset(Some(ErrorCode::ACCESS_UNAVAILABLE)),
            ListingStatus::TooMany => self.reset(Some(ErrorCode::LIMIT_WORKSPACES)),
        }
    }

    /// The XOR of the items of the whole listing.
    fn checksum(&self, key: u64) -> u64 {
        let items = self
            .index
            .entries()
            .filter(|it| !self.lacks_fields(it))
            .filter_map(|it| it.remote.item(key, it.name()));
        items.fold(0, |sum, item| sum ^ item)
    }

    fn unlist_unconfirmed(&mut self, cx: &Context, are_forbidden: bool) {
        for name in &std::mem::take(&mut self.unconfirmed) {
            // The relay may have refused an open document while it was still listed, and does not repeat that refusal.
            let forbidden = are_forbidden || uplink::is_forbidden(cx, name);
            let summary = if uplink::is_purged(cx, name) {
                Summary::Purged
            } else {
                Summary::Missing
            };
            self.set_remote(cx, name, (summary, None), forbidden);
        }
    }

    fn set_remote(
        &mut self,
        cx: &Context,
        name: &DocumentName,
        (summary, fields): (Summary, Option<&Arc<str>>),
        forbidden: bool,
    ) {
        let purge_epoch = cx
            .purge_epochs
            .get(name)
            .filter(|_| summary == Summary::Purged);
        let has_no_upload = self.behind.remove(name) || self.is_current(name);
        self.index.update(name, &|entry| {
            (entry.remote, entry.forbidden) = (summary, forbidden);
            entry.fields = fields.filter(|_| entry.is_listed()).cloned();
            entry.purge_epoch = purge_epoch.copied();
        });
        let is_live = matches!(summary, Summary::Stored { deleted: false, .. });
        if has_no_upload && is_live && self.is_stale(name) {
            self.behind.insert(name.clone());
        }
        self.schedule(name);
    }

    /// Records whether the relay accepted or refused the `Open` message of a local document that is missing from
    /// its listing.
    pub(super) fn on_open_result(
        &mut self,
        name: &DocumentName,
        refusal: Option<ErrorCode>,
        purge_epoch: Option<u64>,
    ) {
        self.changed = true;
        // A relay that denies access does not say whether the purge was lifted.
        if refusal == Some(ErrorCode::Forbidden) && self.lists_as_purged(name) {
            return;
        }
        self.update(name, &|entry| {
            if entry.is_stored() && !matches!(entry.remote, Summary::Stored { .. }) {
                entry.forbidden = refusal == Some(ErrorCode::Forbidden);
                entry.remote = if refusal == Some(ErrorCode::Purged) {
                    Summary::Purged
                } else {
                    Summary::Missing
                };
                entry.purge_epoch = purge_epoch.filter(|_| entry.remote == Summary::Purged);
            }
        });
    }

    /// Records the version that this device stores. A local edit does not queue a workspace sync, because the I/O layer
    /// uploads local edits itself.
    pub(super) fn set_stored(&mut self, name: &DocumentName, version: &VersionVector) {
        // A document that is deleted or not kept is not downloaded until it has a local copy, which may be outdated.
        let is_skipped = |it: &WorkspaceEntry| !it.is_stored() && it.is_listed() && !self.wants(it);
        let was_skipped = self.index.get(name).is_some_and(is_skipped);
        if self.update(name, &|entry| entry.set_stored(version))
            && (version.is_empty() || was_skipped)
        {
            self.schedule(name);
        }
    }

    /// Records the stored version of a closed document. It can be older than the one that the document had in memory, and the
    /// relay's copy is then downloaded.
    pub(super) fn set_closed(&mut self, now: Time, name: &DocumentName, version: &VersionVector) {
        let was_stale = self.is_stale(name);
        self.set_stored(name, version);
        let was_unstored = self.unstored.remove(name);
        if was_stale {
            return;
        }
        if was_unstored && self.is_stale(name) {
            // Without a delay, the download would repeat in a loop for as long as the disk is full.
            self.downloads.dequeue(name);
            self.downloads.retry_later(now, name, true);
        } else if self.index.get(name).is_some_and(WorkspaceEntry::is_listed) {
            self.schedule(name);
        } else if self.phase == Phase::Live && self.is_stale(name) {
            // Only opening an unlisted copy reveals a purge or a revocation. A new document is usually listed during the delay,
            // which cancels the retry.
            self.downloads.retry_later(now, name, false);
        }
    }

    pub(super) fn job_done(&mut self, now: Time, name: &DocumentName, ok: bool) {
        self.changed = true;
        self.behind.remove(name);
        if !ok
            && !self.is_stale(name)
            && self.index.get(name).is_some_and(WorkspaceEntry::is_listed)
        {
            self.unstored.insert(name.clone());
        }
        if !self.downloads.end_job(name) || !self.is_stale(name) {
            return;
        }
        if self.phase == Phase::Refused(ErrorCode::Forbidden) {
            // Access ended while the download was being stored. No retry would reveal that, because none runs.
            self.on_open_result(name, Some(ErrorCode::Forbidden), None);
        } else if !(ok && self.is_unlisted_deletion(name)) {
            self.downloads.retry_later(now, name, !ok);
        }
    }

    pub(super) fn requeue_job(&mut self, name: &DocumentName) {
        self.downloads.end_job(name);
        self.schedule(name);
    }

    /// Whether a deleted document exists only on this device. It has nothing to download, and the I/O layer decides about its upload.
    fn is_unlisted_deletion(&self, name: &DocumentName) -> bool {
        self.index
            .get(name)
            .is_some_and(|it| it.remote == Summary::Missing && it.state() == DocumentState::Deleted)
    }

    fn update(&mut self, name: &DocumentName, edit: &dyn Fn(&mut WorkspaceEntry)) -> bool {
        let changed = self.index.update(name, edit);
        self.changed |= changed;
        if changed {
            self.behind.remove(name);
        }
        if !self.is_stale(name) {
            self.downloads.dequeue(name);
        }
        changed
    }

    /// Takes over a purge from a stored listing that was read late, unless the relay has accepted the document since.
    pub(super) fn recall_purge(&mut self, cx: &mut Context, stored: &WorkspaceEntry) {
        let name = stored.name();
        let is_unknown = self
            .index
            .get(name)
            .is_none_or(|it| it.remote == Summary::Missing);
        if stored.state() == DocumentState::Purged
            && self.contains(cx, name)
            && is_unknown
            && !uplink::is_synced(cx, name)
        {
            if let Some(epoch) = stored.purge_epoch {
                cx.purge_epochs.insert(name.clone(), epoch);
            }
            self.update(name, &|entry| {
                entry.local = entry.local.or(stored.local);
                (entry.remote, entry.purge_epoch) = (Summary::Purged, stored.purge_epoch);
            });
        }
    }

    pub(super) fn lists_as_purged(&self, name: &DocumentName) -> bool {
        self.index
            .get(name)
            .is_some_and(|it| it.state() == DocumentState::Purged)
    }

    pub(super) fn is_stale(&self, name: &DocumentName) -> bool {
        self.index.get(name).is_some_and(|it| self.wants(it))
    }

    pub(super) fn schedule(&mut self, name: &DocumentName) {
        self.changed = true;
        match self.index.get(name).filter(|it| self.wants(it)) {
            Some(entry) => self.downloads.enqueue(entry, self.is_update(entry)),
            None => self.downloads.dequeue(name),
        }
    }
}
