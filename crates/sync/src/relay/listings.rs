//! The relay's side of workspaces: listings, coalesced pushes and bulk downloads.
//!
//! A subscription is a set of names whose entries the client has yet to receive. Entries are read, and rights are
//! checked, when a `Listing` message is sent. Nothing outlives the connection: a client that reconnects, or whose
//! rights change, sends a sketch of its listing and receives the difference.
//!
//! If the sketch is too short, a cursor selects the entries instead. It is only a hint, because it shows neither removals nor changed
//! rights. The client therefore gets a checksum of the whole listing, and subscribes again if its own differs.

use std::fmt::Debug;
use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::algo::riblt::{Sketch, Symbol, solve};
use crate::algo::timer::Alarm;
use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::hash::HashKey;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::rights::{Right, Scope};
use crate::protocol::event::Event;
use crate::protocol::workspace::{
    DocumentLog, FETCH_BYTES, FETCH_DELTAS_MAX, FETCHES_MAX, ListingStatus, Rows, Summary,
    UPDATE_BYTES, WORKSPACES_MAX, WorkspaceMessage,
};
use crate::relay::backlog::{Backlog, Recipient, send_status};
use crate::relay::listing_access::{PrefixAccess, names_in, summary};
use crate::relay::listing_cursor;
use crate::relay::purge::Purges;
use crate::relay::push_pace::{Pace, RecentChanges};
use crate::relay::recent_deltas::{Change, RecentDeltas};
use crate::state::context::Context;
use crate::state::document::Document;

/// Comparing this many documents or symbols counts as one message in the connection's rate limit.
const ITEMS_PER_MESSAGE: usize = 16;
/// Bounds a `Documents` message. It leaves room for documents that grew after they were listed.
const ANSWER_BYTES_MAX: u64 = 2 * FETCH_BYTES;

/// The estimated memory, in bytes, of a subscription, of a name in its queue of unsent entries, and of a name in a
/// `Fetch` request. The queued names are reference-counted.
const SUBSCRIPTION_BYTES: usize = 2 << 10;
const BACKLOG_NAME_BYTES: usize = 80;
const FETCH_NAME_BYTES: usize = 304;
/// The growth of a subscription's queue of unsent names is charged to the user's memory budget in steps of this
/// many names.
const GROWTH_STEP_NAMES: usize = 64;

/// Decides which parts of a document are its *fields*, which a client can list without downloading the document.
pub trait FieldSelector: Debug + Send + Sync {
    /// Describes the fields of the documents under a prefix; `None` if they have none. The text is the JSON array `[[regex, roots], …]`.
    fn describe(&self, prefix: &str) -> Option<String>;
}

#[derive(Debug, Default)]
struct Subscription {
    request: u64,
    access: PrefixAccess,
    /// What the client has yet to receive. `None` until its listing has been compared with the relay's under its
    /// current rights.
    backlog: Option<Backlog>,
    /// On a shared store, the names and prefixes that the relay's cached listing (`Catalog`) must cover for this
    /// subscription.
    scopes: Vec<Scope>,
    /// Whether the shared store has yet to list one of the subscription's `scopes`.
    is_waiting: bool,
    /// The relay's selection of fields, if the client has asked for rows.
    selection: Option<Arc<str>>,
}

#[derive(Debug, Default)]
struct Subscriber {
    subscriptions: BTreeMap<Arc<str>, Subscription>,
    /// The subscription whose documents the I/O layer is reading. A link has one read at a time.
    reading: Option<u64>,
    pace: Pace,
}

/// All workspace subscriptions on a relay.
#[derive(Debug, Default)]
pub(crate) struct Listings {
    subscribers: BTreeMap<LinkId, Subscriber>,
    by_prefix: BTreeMap<Arc<str>, BTreeSet<LinkId>>,
    /// The links that may have a subscription that waits for a listing from the shared store.
    waiting: BTreeSet<LinkId>,
    /// For each link, the memory in bytes that document changes and new shares have added to its subscriptions.
    growth: Vec<(LinkId, u64)>,
    recent: RecentChanges,
    deltas: RecentDeltas,
    selector: Option<Arc<dyn FieldSelector>>,
    /// The last ticket of an [`Event::ReadFields`] or [`Event::FindChanged`].
    ticket: u64,
}

fn selection_of(selector: Option<&dyn FieldSelector>, prefix: &str) -> Arc<str> {
    let described = selector.and_then(|it| it.describe(prefix));
    described.as_deref().unwrap_or(Rows::NO_SELECTION).into()
}

impl Subscriber {
    fn find(&mut self, request: u64) -> Option<(&Arc<str>, &mut Subscription)> {
        self.subscriptions
            .iter_mut()
            .find(|(_, it)| it.request == request)
    }

    fn backlog(&mut self, request: u64) -> Option<&mut Backlog> {
        self.find(request)?.1.backlog.as_mut()
    }
}

impl Listings {
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        message: WorkspaceMessage,
    ) -> Result<(), ErrorCode> {
        let subscriber = self.subscribers.entry(link).or_default();
        match message {
            WorkspaceMessage::Subscribe {
                request,
                prefix,
                key,
                symbols,
                cursor,
                selection,
            } => {
                let all = &mut subscriber.subscriptions;
                if all.len() >= WORKSPACES_MAX && !all.contains_key(&prefix) {
                    send_status(cx, link, request, ListingStatus::TooMany);
                    return Ok(());
                }
                self.by_prefix
                    .entry(prefix.clone())
                    .or_default()
                    .insert(link);
                let subscription = all.entry(prefix.clone()).or_default();
                subscription.request = request;
                subscription.backlog = None;
                subscription.is_waiting = false;
                let own = selection.map(|_| selection_of(self.selector.as_deref(), &prefix));
                let is_outdated = own.as_deref().map(Rows::hash) != selection;
                subscription.selection = own;
                let symbols = if is_outdated { &[] } else { &symbols[..] };
                let hint = (&cursor[..], &mut self.ticket);
                match subscription.start(cx, link, prefix, (key, symbols), hint) {
                    Ok(Some(mut backlog)) => {
                        if let Some(selection) = &subscription.selection {
                            backlog.carry_rows(selection, is_outdated);
                        }
                        subscription.backlog = Some(backlog);
                    }
                    Ok(None) => {}
                    Err(status) => send_status(cx, link, request, status),
                }
                self.waiting.extend(subscription.is_waiting.then_some(link));
                subscriber.pace.next = cx.now;
            }
            WorkspaceMessage::PushDeltas { request, is_on } => {
                if let Some(backlog) = subscriber.backlog(request) {
                    backlog.wants_deltas = is_on;
                }
            }
            WorkspaceMessage::Unsubscribe { request } => {
                if let Some(prefix) = subscriber.find(request).map(|(prefix, _)| prefix.clone()) {
                    subscriber.subscriptions.remove(&prefix);
                    self.unindex(link, &prefix);
                }
            }
            WorkspaceMessage::Fetch { request, names } => {
                if let Some(backlog) = subscriber.backlog(request) {
                    if backlog.fetches.len() >= FETCHES_MAX {
                        return Err(ErrorCode::RateLimited);
                    }
                    backlog.fetches.push_back(names);
                }
            }
            WorkspaceMessage::Listing { .. }
            | WorkspaceMessage::Documents { .. }
            | WorkspaceMessage::Upload { .. }
            | WorkspaceMessage::Uploaded { .. } => {}
        }
        Ok(())
    }

    pub(crate) fn prefixes(&self, link: LinkId) -> impl Iterator<Item = &str> {
        let subscriber = self.subscribers.get(&link).into_iter();
        subscriber
            .flat_map(|it| it.subscriptions.keys())
            .map(|prefix| &**prefix)
    }

    /// The estimated memory of a link's subscriptions.
    pub(crate) fn link_bytes(&self, link: LinkId) -> u64 {
        let subscriber = self.subscribers.get(&link).into_iter();
        let subscriptions = subscriber.flat_map(|it| it.subscriptions.values());
        let backlog_bytes = |it: &Backlog| {
            BACKLOG_NAME_BYTES * it.len()
                + size_of::<u64>() * it.stale.as_ref().map_or(0, Vec::len)
                + FETCH_NAME_BYTES * it.fetches.iter().map(Vec::len).sum::<usize>()
        };
        let bytes = |it: &Subscription| {
            SUBSCRIPTION_BYTES * (1 + it.scopes.len() / 8)
                + it.access.bytes()
                + it.backlog.as_ref().map_or(0, backlog_bytes)
        };
        subscriptions.map(bytes).sum::<usize>() as u64
    }

    pub(crate) fn take_growth(&mut self) -> Vec<(LinkId, u64)> {
        std::mem::take(&mut self.growth)
    }

    /// The scopes of all subscriptions on a shared store.
    pub(crate) fn scopes(&self) -> impl Iterator<Item = &Scope> {
        let subscribers = self.subscribers.values();
        let subscriptions = subscribers.flat_map(|it| it.subscriptions.values());
        subscriptions.flat_map(|it| &it.scopes)
    }

    /// Restarts the subscriptions that waited for a listing from the shared store and now have it.
    pub(crate) fn resume_waiting(&mut self, cx: &mut Context) {
        self.waiting.retain(|&link| {
            let subscriber = self.subscribers.get_mut(&link).into_iter();
            let subscriptions = subscriber.flat_map(|it| it.subscriptions.values_mut());
            let mut still_waits = false;
            for subscription in subscriptions.filter(|it| it.is_waiting) {
                if watch(cx, &subscription.scopes) {
                    subscription.restart(cx, link);
                }
                still_waits |= subscription.is_waiting;
            }
            still_waits
        });
    }

    pub(crate) fn disconnected(&mut self, cx: &mut Context, link: LinkId) {
        self.waiting.remove(&link);
        if let Some(subscriber) = self.subscribers.remove(&link) {
            cx.timers.set(Alarm::Listing(link), None);
            for prefix in subscriber.subscriptions.keys() {
                self.unindex(link, prefix);
            }
        }
    }

    fn unindex(&mut self, link: LinkId, prefix: &str) {
        if let Some(links) = self.by_prefix.get_mut(prefix) {
            links.remove(&link);
            if links.is_empty() {
                self.by_prefix.remove(prefix);
            }
        }
    }

    pub(crate) fn set_access(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        prefix: &str,
        access: PrefixAccess,
    ) {
        let subscriber = self.subscribers.get_mut(&link);
        if let Some(subscription) = subscriber.and_then(|it| it.subscriptions.get_mut(prefix))
            && subscription.access != access
        {
            let added = access.bytes().saturating_sub(subscription.access.bytes());
            self.growth.push((link, added as u64));
            subscription.access = access;
            subscription.restart(cx, link);
        }
    }

    /// Restarts a link's subscriptions, because its new token has other grants.
    pub(crate) fn grants_changed(&mut self, cx: &mut Context, link: LinkId) {
        if let Some(subscriber) = self.subscribers.get_mut(&link) {
            for subscription in subscriber.subscriptions.values_mut() {
                subscription.restart(cx, link);
            }
        }
    }

    /// Restarts the subscriptions whose selection of fields has changed.
    pub(crate) fn set_selector(
        &mut self,
        cx: &mut Context,
        selector: Option<Arc<dyn FieldSelector>>,
    ) {
        for (&link, subscriber) in &mut self.subscribers {
            for (prefix, subscription) in &mut subscriber.subscriptions {
                let is_outdated = |it: &Arc<str>| *it != selection_of(selector.as_deref(), prefix);
                if subscription
                    .selection
                    .take_if(|it| is_outdated(it))
                    .is_some()
                {
                    subscription.restart(cx, link);
                }
            }
        }
        self.selector = selector;
    }

    /// Sends the entries whose fields the I/O layer has read.
    pub(crate) fn send_rows(
        &mut self,
        cx: &mut Context,
        (link, ticket): (LinkId, u64),
        fields: &[Option<Arc<str>>],
    ) {
        let Some(subscriber) = self.subscribers.get_mut(&link) else {
            return;
        };
        for (prefix, subscription) in &mut subscriber.subscriptions {
            if let Some((backlog, to)) = subscription.split(link, prefix)
                && backlog.fields_read(cx, to, &self.deltas, (ticket, fields))
            {
                subscriber.pace.on_push(cx.now, true);
            }
        }
    }

    /// Queues the entries that the I/O layer has found for a cursor.
    pub(crate) fn queue_changed(&mut self, link: LinkId, ticket: u64, names: Vec<DocumentName>) {
        let subscriber = self.subscribers.get_mut(&link).into_iter();
        let subscriptions = subscriber.flat_map(|it| it.subscriptions.values_mut());
        let mut backlogs = subscriptions.filter_map(|it| it.backlog.as_mut());
        if let Some(backlog) = backlogs.find(|it| it.search.is_some_and(|it| it.0 == ticket)) {
            backlog.search = None;
            backlog.names.extend(names.into_iter().map(|it| (it, None)));
        }
    }

    /// Tells a client which of its listings wait for fields, so that it does not take them for current.
    pub(crate) fn announce_rows(&mut self, cx: &mut Context, link: LinkId) {
        let subscriber = self.subscribers.get_mut(&link).into_iter();
        for subscription in subscriber.flat_map(|it| it.subscriptions.values_mut()) {
            if (subscription.backlog.as_mut()).is_some_and(Backlog::defer_completion) {
                send_status(cx, link, subscription.request, ListingStatus::Partial);
            }
        }
    }

    /// Whether a subscriber may want the document's deltas.
    pub(crate) fn keeps_deltas(&self, cx: &Context, document: &Document) -> bool {
        !self.by_prefix.is_empty()
            && document.size.bytes <= UPDATE_BYTES
            && !cx.keyring.is_encrypted(document.name.as_str())
    }

    /// Keeps a delta for the push of its document's entry.
    pub(crate) fn note_delta(&mut self, cx: &Context, document: &Document, change: &Change<'_>) {
        if self.keeps_deltas(cx, document) {
            self.deltas.add(&document.name, change);
        } else {
            self.forget_deltas(&document.name);
        }
    }

    pub(crate) fn forget_deltas(&mut self, name: &DocumentName) {
        self.deltas.forget(name);
    }

    /// Queues the document's new listing entry for every subscriber that may read the document. `before` is the entry's previous
    /// digest, unless the document is new or was removed.
    pub(crate) fn document_changed(
        &mut self,
        cx: &mut Context,
        name: &DocumentName,
        before: Option<u64>,
    ) {
        if before.is_none() {
            self.forget_deltas(name);
        }
        if self.by_prefix.is_empty() {
            return;
        }
        let (text, was_quiet) = (name.as_str(), self.recent.note(cx.now, name));
        for prefix in (0..=text.len()).filter_map(|end| text.get(..end)) {
            let links = self.by_prefix.get(prefix);
            let links = links.filter(|_| cx.keyring.covers(prefix, text));
            for &link in links.into_iter().flatten() {
                let Some(subscriber) = self.subscribers.get_mut(&link) else {
                    continue;
                };
                let subscription = subscriber.subscriptions.get_mut(prefix);
                let permitted = subscription.filter(|it| it.access.right(cx, link, name).is_some());
                let Some(backlog) = permitted.and_then(|it| it.backlog.as_mut()) else {
                    continue;
                };
                if !backlog.names.contains_key(name) {
                    backlog.names.insert(name.clone(), before);
                    if was_quiet {
                        subscriber.pace.on_quiet_change(cx.now);
                    }
                    cx.timers
                        .set(Alarm::Listing(link), Some(subscriber.pace.next.max(cx.now)));
                    if backlog.names.len() % GROWTH_STEP_NAMES == 0 {
                        let bytes = GROWTH_STEP_NAMES * BACKLOG_NAME_BYTES;
                        self.growth.push((link, bytes as u64));
                    }
                }
            }
        }
    }

    /// Sends the next `Listing` message of each subscription without the usual delay.
    pub(crate) fn push_now(&mut self, cx: &mut Context, purges: &Purges, link: LinkId) {
        for _ in 0..self.prefixes(link).count() {
            let subscriber = self.subscribers.get_mut(&link);
            let has_page =
                |it: &&mut Subscriber| it.subscriptions.values().any(Subscription::has_page);
            let Some(subscriber) = subscriber.filter(has_page) else {
                return;
            };
            subscriber.pace.next = cx.now;
            self.resume(cx, purges, link);
        }
    }

    /// Starts reading the documents of the next `Fetch` and sends the next `Listing` message, unless the link is
    /// congested.
    pub(crate) fn resume(&mut self, cx: &mut Context, purges: &Purges, link: LinkId) {
        let is_free = RELAY && cx.links.get(&link).is_some_and(|it| !it.is_busy());
        let Some(subscriber) = self.subscribers.get_mut(&link).filter(|_| is_free) else {
            return;
        };
        let mut has_more = false;
        for (prefix, subscription) in &mut subscriber.subscriptions {
            if subscriber.reading.is_none() {
                subscriber.reading = subscription.start_read(cx, link, prefix);
            }
            has_more |= subscription.has_page();
        }
        if has_more && cx.now >= subscriber.pace.next {
            let all = &mut subscriber.subscriptions;
            // Serve the subscription with the most unsent entries first, so that a frequently changing document
            // cannot starve a long listing.
            let waiting = all.iter_mut().filter(|(_, it)| it.has_page());
            let rank = |it: &Backlog| (it.stale.is_some(), it.names.len());
            let next = waiting.max_by_key(|it| it.1.backlog.as_ref().map(rank));
            if let Some((backlog, to)) = next.and_then(|(prefix, it)| it.split(link, prefix)) {
                backlog.send_next(cx, to, (purges, &self.deltas), &mut self.ticket);
            }
            has_more = all.values().any(Subscription::has_page);
            subscriber.pace.on_push(cx.now, has_more);
        }
        cx.timers.set(
            Alarm::Listing(link),
            has_more.then_some(subscriber.pace.next),
        );
    }

    /// Answers a client's `Fetch` request with the documents that the I/O layer has read from storage.
    pub(crate) fn send_documents(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        mut documents: Vec<DocumentLog>,
    ) {
        let subscriber = self.subscribers.get_mut(&link);
        let found = subscriber.and_then(|it| {
            let request = it.reading.take()?;
            it.find(request)
        });
        let Some((prefix, subscription)) = found.filter(|(_, it)| it.backlog.is_some()) else {
            return;
        };
        let mut room = ANSWER_BYTES_MAX;
        // Rights may have ended, or a purge begun, during the read.
        documents.retain(|(name, deltas)| {
            let bytes = deltas.iter().map(|delta| delta.len() as u64).sum();
            subscription.fetch_bytes(cx, link, prefix, name).is_some()
                && deltas.len() <= FETCH_DELTAS_MAX
                && take_room(&mut room, bytes)
        });
        let request = subscription.request;
        let message = WorkspaceMessage::Documents { request, documents };
        cx.outputs.send_to_subscriber(link, prefix, &message);
    }
}

impl Subscription {
    /// Starts a subscription by comparing the client's listing with the documents that the client may read. If the
    /// client's rights are not known yet, asks the I/O layer for them first, and returns `None`.
    fn start(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        prefix: Arc<str>,
        (key, symbols): (u64, &[Symbol]),
        (cursor, last_ticket): (&[u8], &mut u64),
    ) -> Result<Option<Backlog>, ListingStatus> {
        let granted = cx.links.get(&link).and_then(|it| it.prefix_right(&prefix));
        match self.access {
            _ if !cx.defers_opens || granted >= Some(Right::Write) => {}
            PrefixAccess::NotRequested => {
                self.access = PrefixAccess::Requested;
                cx.events
                    .push(Event::WorkspaceAccessRequest { link, prefix });
                return Ok(None);
            }
            PrefixAccess::Requested => return Ok(None),
            PrefixAccess::Unavailable if granted.is_none() => {
                return Err(ListingStatus::Unavailable);
            }
            PrefixAccess::Unavailable | PrefixAccess::Decided(..) => {}
        }
        let scopes = (self.access.scopes(cx, link, &prefix)).ok_or(ListingStatus::Forbidden)?;
        let names = names_in(cx, &prefix, &scopes);
        if cx.is_shared() {
            self.is_waiting = !watch(cx, &scopes);
            self.scopes = scopes;
        }
        if let Some(session) = cx.links.get_mut(&link) {
            let rate = cx.config.limits.messages;
            let cost = ((names.len() + symbols.len()) / ITEMS_PER_MESSAGE) as u64;
            session.bucket.take(cx.now, cost.min(rate.burst / 8), rate);
        }
        if self.is_waiting {
            return Ok(None);
        }
        let mut sketch = Sketch::new(HashKey([key, 0]), symbols.len());
        let mut items = self.access.items(cx, link, key, &names);
        let mut backlog = Backlog::default();
        for &(item, _) in &items {
            sketch.toggle(item);
        }
        let mut difference = BTreeSet::new();
        if symbols.is_empty() {
            // The client gets every entry.
        } else if let Some(solved) = solve(sketch.symbols(), symbols) {
            difference = solved;
            items.retain(|(item, _)| difference.remove(item));
        } else {
            let after = listing_cursor::decode(cx, cursor).ok_or(ListingStatus::NeedSymbols)?;
            let with_digest = |(_, name): (u64, &DocumentName)| match summary(cx, name, Right::Read)
            {
                Summary::Stored { digest, .. } => Some((name.clone(), digest)),
                Summary::Missing | Summary::Purged => None,
            };
            let documents: Vec<_> = items.drain(..).filter_map(with_digest).collect();
            *last_ticket += 1;
            backlog.search = Some((*last_ticket, documents.len()));
            cx.events.push(Event::FindChanged {
                link,
                ticket: *last_ticket,
                after,
                documents,
            });
            backlog.checksum_key = Some(key);
        }
        backlog.stale = Some(difference.into_iter().collect());
        backlog.names = items.into_iter().map(|it| (it.1.clone(), None)).collect();
        Ok(Some(backlog))
    }

    fn split<'a>(
        &'a mut self,
        link: LinkId,
        prefix: &'a str,
    ) -> Option<(&'a mut Backlog, Recipient<'a>)> {
        let to = Recipient {
            link,
            prefix,
            request: self.request,
            access: &self.access,
        };
        Some((self.backlog.as_mut()?, to))
    }

    fn restart(&mut self, cx: &mut Context, link: LinkId) {
        self.backlog = None;
        self.is_waiting = false;
        send_status(cx, link, self.request, ListingStatus::Restart);
    }

    fn has_page(&self) -> bool {
        self.backlog.as_ref().is_some_and(Backlog::has_page)
    }

    /// Asks the I/O layer for the documents of the oldest `Fetch`, if any, and returns its request number.
    fn start_read(&mut self, cx: &mut Context, link: LinkId, prefix: &str) -> Option<u64> {
        let mut documents = self.backlog.as_mut()?.fetches.pop_front()?;
        let mut room = ANSWER_BYTES_MAX;
        documents.retain(|name| {
            let bytes = self.fetch_bytes(cx, link, prefix, name);
            bytes.is_some_and(|bytes| take_room(&mut room, bytes))
        });
        cx.events.push(Event::Read { link, documents });
        Some(self.request)
    }

    /// A document's stored size; `None` if it is missing or purged, or if the client may not fetch it.
    fn fetch_bytes(
        &self,
        cx: &Context,
        link: LinkId,
        prefix: &str,
        name: &DocumentName,
    ) -> Option<u64> {
        let right = self.access.right(cx, link, name);
        match summary(
            cx,
            name,
            right.filter(|_| name.as_str().starts_with(prefix))?,
        ) {
            Summary::Stored { bytes, .. } => Some(bytes),
            Summary::Missing | Summary::Purged => None,
        }
    }
}

/// Adds the scopes to the relay's cached listing of the shared store, and returns whether all of them have been
/// listed already.
fn watch(cx: &mut Context, scopes: &[Scope]) -> bool {
    let store = cx.shared.as_mut();
    store.is_none_or(|it| {
        scopes
            .iter()
            .filter(|scope| !it.catalog.watch(scope))
            .count()
            == 0
    })
}

fn take_room(room: &mut u64, bytes: u64) -> bool {
    let fits = bytes <= *room;
    if fits {
        *room -= bytes;
    }
    fits
}
