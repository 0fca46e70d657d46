//! The listing entries that one subscriber has yet to receive, and the pages in which they are sent.
//!
//! A page with rows waits until the I/O layer has read their fields. Its entries are fixed before that read, so no fields are older
//! than their entry, and a document that changes meanwhile is queued again.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::{DocumentName, LinkId};
use crate::protocol::event::Event;
use crate::protocol::workspace::{
    ListingStatus, PAGE_DOCUMENTS_MAX, Rows, Summary, WorkspaceMessage,
};
use crate::relay::listing_access::{PrefixAccess, summary};
use crate::relay::listing_cursor;
use crate::relay::purge::Purges;
use crate::relay::recent_deltas::RecentDeltas;
use crate::state::context::Context;

/// The most bytes of document names in one `Listing` message, so that a slow link delivers it before the heartbeat
/// times out.
const PAGE_NAME_BYTES: usize = 32 << 10;
/// The same for names, deltas and fields together.
const PAGE_BYTES: usize = 56 << 10;

/// The subscription that a page is for.
#[derive(Clone, Copy)]
pub(super) struct Recipient<'a> {
    pub(super) link: LinkId,
    pub(super) prefix: &'a str,
    pub(super) request: u64,
    pub(super) access: &'a PrefixAccess,
}

#[derive(Debug)]
struct Entry {
    name: DocumentName,
    summary: Summary,
    /// See [`Backlog::names`].
    before: Option<u64>,
}

impl Entry {
    /// The digest of a document that can have fields.
    fn live_digest(&self) -> Option<u64> {
        match self.summary {
            Summary::Stored {
                digest,
                deleted: false,
                ..
            } => Some(digest),
            _ => None,
        }
    }
}

#[derive(Debug)]
struct Page {
    entries: Vec<Entry>,
    /// Whether these entries complete the client's listing.
    is_last: bool,
    checksum: Option<u64>,
}

#[derive(Debug)]
struct RowState {
    /// The selection, until the client has it.
    unsent_selection: Option<Arc<str>>,
    has_fields: bool,
    /// The page whose fields are being read, with the ticket of that read.
    reading: Option<(u64, Page)>,
    /// The number of entries in the next page. It follows the size of the fields.
    page_len: usize,
}

/// The entries and documents that have not been sent to a subscriber.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The hashes of the entries that are in the client's listing but not in the relay's. `Some` until the first
    /// `Listing` message is sent. That message is sent even if it has no content.
    pub(super) stale: Option<Vec<u64>>,
    /// The unsent entries. One that changed during the subscription has the digest that the client was told before.
    pub(super) names: BTreeMap<DocumentName, Option<u64>>,
    /// The ticket and the length of the [`Event::FindChanged`] that the first page waits for.
    pub(super) search: Option<(u64, usize)>,
    /// The hash key for the checksum that the client must get once it has all entries, if a cursor has selected them.
    pub(super) checksum_key: Option<u64>,
    pub(super) fetches: VecDeque<Vec<DocumentName>>,
    pub(super) wants_deltas: bool,
    rows: Option<RowState>,
}

impl Backlog {
    /// Makes the pages carry rows. `is_new` is whether the client lacks the selection.
    pub(super) fn carry_rows(&mut self, selection: &Arc<str>, is_new: bool) {
        self.rows = Some(RowState {
            unsent_selection: is_new.then(|| selection.clone()),
            has_fields: **selection != *Rows::NO_SELECTION,
            reading: None,
            page_len: PAGE_DOCUMENTS_MAX,
        });
    }

    fn reading(&self) -> Option<&Page> {
        Some(&self.rows.as_ref()?.reading.as_ref()?.1)
    }

    /// The number of unsent entries.
    pub(super) fn len(&self) -> usize {
        let searched = self.search.map_or(0, |it| it.1);
        self.names.len() + searched + self.reading().map_or(0, |it| it.entries.len())
    }

    pub(super) fn has_page(&self) -> bool {
        self.search.is_none()
            && self.reading().is_none()
            && (self.stale.is_some() || !self.names.is_empty())
    }

    /// Returns whether rows are unsent. If so, the next complete listing has all of them.
    pub(super) fn defer_completion(&mut self) -> bool {
        let is_empty = self.names.is_empty();
        let Some(rows) = &mut self.rows else {
            return false;
        };
        if let Some((_, page)) = &mut rows.reading {
            page.is_last &= is_empty;
        }
        rows.reading.is_some() || !is_empty
    }

    /// Sends the next page, or asks the I/O layer for its fields.
    pub(super) fn send_next(
        &mut self,
        cx: &mut Context,
        to: Recipient<'_>,
        (purges, recent): (&Purges, &RecentDeltas),
        last_ticket: &mut u64,
    ) {
        let page = self.take_page(cx, to, purges);
        if let Some(rows) = self.rows.as_mut().filter(|it| it.has_fields) {
            let live = |it: &Entry| Some((it.name.clone(), it.live_digest()?));
            let documents: Vec<_> = page.entries.iter().filter_map(live).collect();
            if !documents.is_empty() {
                *last_ticket += 1;
                rows.reading = Some((*last_ticket, page));
                return cx.events.push(Event::ReadFields {
                    link: to.link,
                    ticket: *last_ticket,
                    documents,
                });
            }
        }
        self.send(cx, to, recent, page, &[]);
    }

    /// Sends the page that waits for the read with this ticket, if there is one. Returns whether another page must follow it.
    pub(super) fn fields_read(
        &mut self,
        cx: &mut Context,
        to: Recipient<'_>,
        recent: &RecentDeltas,
        (ticket, fields): (u64, &[Option<Arc<str>>]),
    ) -> bool {
        let rows = self.rows.as_mut();
        let waiting = rows.and_then(|it| it.reading.take_if(|it| it.0 == ticket));
        waiting.is_some_and(|(_, page)| self.send(cx, to, recent, page, fields))
    }

    fn take_page(&mut self, cx: &Context, to: Recipient<'_>, purges: &Purges) -> Page {
        let len = (self.rows.as_ref()).map_or(PAGE_DOCUMENTS_MAX, |it| it.page_len);
        let (mut entries, mut name_bytes) = (Vec::new(), 0);
        while entries.len() < len
            && name_bytes < PAGE_NAME_BYTES
            && let Some((name, before)) = self.names.pop_first()
        {
            let Some(right) = to.access.right(cx, to.link, &name) else {
                continue;
            };
            name_bytes += name.as_str().len();
            entries.push(Entry {
                summary: match summary(cx, &name, right) {
                    Summary::Missing if purges.is_purged(&name) => Summary::Purged,
                    summary => summary,
                },
                name,
                before,
            });
        }
        let is_last = self.names.is_empty();
        let key = self.checksum_key.filter(|_| is_last);
        Page {
            entries,
            is_last,
            checksum: key.map(|key| to.access.checksum(cx, to.link, to.prefix, key)),
        }
    }

    /// Sends as much of a page as fits one message, and queues the rest again. `read` has the fields of its live documents.
    /// Returns whether another page must follow.
    fn send(
        &mut self,
        cx: &mut Context,
        to: Recipient<'_>,
        recent: &RecentDeltas,
        mut page: Page,
        read: &[Option<Arc<str>>],
    ) -> bool {
        let (mut entries, mut deltas, mut fields) = (Vec::new(), Vec::new(), Vec::new());
        let (mut read, mut bytes) = (read.iter(), 0);
        for entry in page.entries {
            if bytes >= PAGE_BYTES {
                self.names.insert(entry.name, entry.before);
                page.is_last = false;
                continue;
            }
            if let (Some(before), Summary::Stored { digest, .. }) = (entry.before, entry.summary)
                && self.wants_deltas
                && let Some(found) = recent.between(&entry.name, (before, digest), to.link)
            {
                bytes += found.iter().map(|it| it.len()).sum::<usize>();
                deltas.push((entries.len(), found));
            }
            if self.rows.is_some() {
                let text = entry.live_digest().and_then(|_| read.next()?.clone());
                bytes += text.as_deref().map_or(0, str::len);
                fields.push(text.unwrap_or_default());
            }
            bytes += entry.name.as_str().len();
            entries.push((entry.name, entry.summary));
        }
        let (status, cursor, checksum) = if page.is_last {
            self.checksum_key = None;
            let cursor = listing_cursor::encode(cx);
            (ListingStatus::Complete, cursor, page.checksum)
        } else {
            (ListingStatus::Partial, Vec::new(), None)
        };
        let rows = self.rows.as_mut().map(|rows| {
            let fitting = entries.len() * PAGE_BYTES / bytes.max(1);
            rows.page_len = (fitting + fitting / 8).clamp(16, PAGE_DOCUMENTS_MAX);
            let selection = rows.unsent_selection.take();
            Rows { selection, fields }
        });
        let message = WorkspaceMessage::Listing {
            request: to.request,
            status,
            stale: self.stale.take().unwrap_or_default(),
            entries,
            deltas,
            cursor,
            checksum,
            rows,
        };
        cx.outputs.send_to_subscriber(to.link, to.prefix, &message);
        !page.is_last
    }
}

pub(crate) fn send_status(cx: &mut Context, link: LinkId, request: u64, status: ListingStatus) {
    cx.outputs.send_workspace(
        link,
        &WorkspaceMessage::Listing {
            request,
            status,
            stale: Vec::new(),
            entries: Vec::new(),
            deltas: Vec::new(),
            cursor: Vec::new(),
            checksum: None,
            rows: None,
        },
    );
}
