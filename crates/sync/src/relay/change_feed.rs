//! A relay's change feed. Each durable update gives its document the next number, and only the latest
//! number is kept.
//!
//! Numbers restart with the process, so the saved positions in other relays' feeds are keyed by node ID.

use driftwood_crdt::ordered::BTreeMap;

use crate::algo::riblt::Sketch;
use crate::base::config::{RELAY, Role};
use crate::base::hash::HashKey;
use crate::base::ids::{DocumentKey, DocumentName, NodeId};
use crate::protocol::message::{FeedEntry, FeedPage};
use crate::state::context::Context;
use crate::state::document::{Document, FeedPosition};

/// The most relays for which a read position in their change feed is kept.
const CURSORS_MAX: usize = 64;

/// Bounds on the number of symbols in a set reconciliation sketch.
pub(crate) const SYMBOLS_MIN: usize = 64;
const SYMBOLS_MAX: usize = 1 << 16;

/// The set reconciliation sketch has one symbol per this many documents. For a difference that needs more symbols,
/// sending the whole feed is cheaper.
const DOCUMENTS_PER_SYMBOL: usize = 20;

/// The local feed, and the cursors into other relays' feeds.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// The documents that were added to, updated in or removed from the feed during the current call into the node, each with its
    /// previous digest.
    changed: Vec<(DocumentName, Option<u64>)>,
    order: BTreeMap<u64, DocumentKey>,
    /// The latest position in the feed.
    head: u64,
    /// The set reconciliation sketch of all documents in the feed, built on first use.
    sketch: Option<Sketch>,
    /// How far each peer's feed has been processed.
    cursors: BTreeMap<NodeId, u64>,
    /// The latest position that each other relay has reported for its own change feed.
    seen: BTreeMap<NodeId, u64>,
}

impl Feed {
    pub(crate) fn take_changed(
        &mut self,
    ) -> impl Iterator<Item = (DocumentName, Option<u64>)> + '_ {
        self.changed.drain(..)
    }

    pub(crate) fn head(&self) -> u64 {
        self.head
    }

    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn cursor(&self, relay: NodeId) -> Option<u64> {
        self.cursors.get(&relay).copied()
    }

    pub(crate) fn set_cursor(&mut self, relay: NodeId, number: u64) {
        self.cursors.insert(relay, number);
        if self.cursors.len() > CURSORS_MAX {
            // Dropping the other cursors is safe: a relay without one falls back to comparing all documents.
            self.cursors.retain(|&other, _| other == relay);
        }
    }

    pub(crate) fn take_cursor(&mut self, relay: NodeId) -> Option<u64> {
        self.cursors.remove(&relay)
    }

    pub(crate) fn seen(&self, relay: NodeId) -> u64 {
        self.seen.get(&relay).copied().unwrap_or_default()
    }

    pub(crate) fn see(&mut self, relay: NodeId, number: u64) {
        let seen = self.seen.entry(relay).or_default();
        *seen = number.max(*seen);
        if self.seen.len() > CURSORS_MAX {
            self.seen.retain(|&other, _| other == relay);
        }
    }

    pub(crate) fn forget(&mut self, relay: NodeId) {
        self.seen.remove(&relay);
        self.cursors.remove(&relay);
    }

    /// The entries in `after + 1..=upto`, in order.
    pub(crate) fn range(
        &self,
        after: u64,
        upto: u64,
    ) -> impl Iterator<Item = (u64, DocumentKey)> + '_ {
        let range = (after < upto).then(|| self.order.range(after + 1..=upto));
        let entries = range.into_iter().flatten();
        entries.map(|(&number, &key)| (number, key))
    }

    /// The sketch length for the current number of documents.
    pub(crate) fn symbols(&self) -> usize {
        let symbols = self.len() / DOCUMENTS_PER_SYMBOL;
        symbols.clamp(SYMBOLS_MIN, SYMBOLS_MAX)
    }

    fn number(&mut self, key: DocumentKey, old: Option<FeedPosition>) -> u64 {
        if let Some(old) = old {
            self.order.remove(&old.number);
        }
        self.head += 1;
        self.order.insert(self.head, key);
        self.head
    }

    /// Moves a document to the end of the change feed if its durable version has changed.
    pub(crate) fn list(&mut self, cx: &mut Context, key: DocumentKey) {
        if !RELAY || cx.config.role() == Role::Client || cx.is_shared() {
            return;
        }
        let Some(document) = cx.documents.get_mut(key) else {
            return;
        };
        let digest = document.durable.digest();
        let old = document.listed;
        if document.durable.is_empty() || old.is_some_and(|old| old.digest == digest) {
            return;
        }
        let number = self.number(key, old);
        self.changed
            .push((document.name.clone(), old.map(|it| it.digest)));
        document.listed = Some(FeedPosition { number, digest });
        if let Some(sketch) = &mut self.sketch {
            let secret = sketch.secret();
            let name = &document.name;
            let items = old.into_iter().map(|old| secret.item(name, old.digest));
            items.for_each(|item| sketch.toggle(item));
            sketch.toggle(secret.item(name, digest));
        }
    }

    /// Moves a document to the end of the change feed, so that other relays compare it again.
    pub(crate) fn renumber(&mut self, cx: &mut Context, key: DocumentKey) {
        let document = cx.documents.get_mut(key);
        let Some(Document {
            listed: Some(entry),
            ..
        }) = document
        else {
            return;
        };
        entry.number = self.number(key, Some(*entry));
    }

    /// Removes a document from the feed.
    pub(crate) fn unlist(&mut self, name: &DocumentName, entry: FeedPosition) {
        if !RELAY {
            return;
        }
        self.order.remove(&entry.number);
        self.changed.push((name.clone(), None));
        if let Some(sketch) = &mut self.sketch {
            let item = sketch.secret().item(name, entry.digest);
            sketch.toggle(item);
        }
    }

    /// One batch of the feed entries after the position `after`.
    pub(crate) fn changes(&self, cx: &Context, after: u64) -> FeedPage {
        let max = cx.config.limits.listed.max(1);
        let range = self.range(after, self.head);
        let listed = |(number, key)| {
            let document = cx.documents.get(key)?;
            Some(FeedEntry {
                number,
                document: document.name.clone(),
                digest: document.listed?.digest,
            })
        };
        let mut documents: Vec<FeedEntry> = range.filter_map(listed).take(max + 1).collect();
        let more = documents.len() > max;
        documents.truncate(max);
        let last = documents.last().map(|listed| listed.number);
        FeedPage {
            after,
            upto: last.filter(|_| more).unwrap_or(self.head),
            more,
            documents,
        }
    }

    /// The sketch of all documents. It is updated incrementally, and rebuilt in O(documents) when it is
    /// too short.
    pub(crate) fn sketch(&mut self, cx: &Context) -> &Sketch {
        let len = self.symbols();
        let fits = |sketch: &Sketch| sketch.symbols().len() * 2 > len;
        if !self.sketch.as_ref().is_some_and(fits) {
            let sketch = self.sketch_under(cx, cx.config.secret(), len).0;
            self.sketch = Some(sketch);
        }
        self.sketch.as_ref().expect("the sketch was built above")
    }

    /// Builds a set reconciliation sketch of all documents with the given hash key, and also returns each
    /// document's hash. O(documents · log symbols).
    pub(crate) fn sketch_under(
        &self,
        cx: &Context,
        secret: HashKey,
        len: usize,
    ) -> (Sketch, Vec<(u64, DocumentKey)>) {
        let mut sketch = Sketch::new(secret, len);
        let mut items = Vec::with_capacity(self.len());
        for (_, key) in self.range(0, self.head) {
            let document = cx.documents.get(key);
            if let Some((document, entry)) = document.and_then(|it| Some((it, it.listed?))) {
                let item = secret.item(&document.name, entry.digest);
                sketch.toggle(item);
                items.push((item, key));
            }
        }
        (sketch, items)
    }
}
