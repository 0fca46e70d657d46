//! The stored data as a query sees it.
//!
//! A query is a function without side effects. If it asks for a row that has not been read, it gets nothing, and the
//! [database](super::database) reads that row and runs the query again. One query thus needs no knowledge of transactions.

use std::cell::{Cell, RefCell};
use std::ops::Bound;
use std::rc::Rc;

use driftwood_crdt::ordered::BTreeMap;

use super::backend::{Fetched, Key, Range, Row, Value};
use super::block::{self, Entry};
use super::log::{Bucket, Log};
use super::record::Unreadable;

/// The limit on the decoded buckets of a connection.
const CACHE_BYTES_MAX: usize = 2 << 20;

/// A bucket's ID, size and entries.
type Decoded = (u64, usize, Rc<[Entry]>);

/// The buckets that were used last. The oldest comes first.
#[derive(Default)]
pub(super) struct BucketCache(RefCell<Vec<Decoded>>);

impl BucketCache {
    fn get(&self, id: u64) -> Option<Rc<[Entry]>> {
        let mut cache = self.0.borrow_mut();
        let index = cache.iter().rposition(|it| it.0 == id)?;
        let found = cache.remove(index);
        cache.push(found);
        cache.last().map(|it| it.2.clone())
    }

    pub(super) fn insert(&self, id: u64, entries: Rc<[Entry]>) {
        let mut cache = self.0.borrow_mut();
        cache.push((id, block::size_of(&entries), entries));
        while cache.len() > 1 && cache.iter().map(|it| it.1).sum::<usize>() > CACHE_BYTES_MAX {
            cache.remove(0);
        }
    }
}

/// The rows that a query has asked for.
#[derive(Default)]
pub(super) struct Needs {
    /// The ranges that were not there.
    pub(super) missing: RefCell<Vec<Range>>,
    /// The ranges outside the table that were there. They are valid only together with the log of their transaction.
    pub(super) found: RefCell<Vec<Range>>,
    /// Whether it reads so much that it should not share a task with other queries.
    pub(super) is_large: Cell<bool>,
    pub(super) unreadable: Cell<Option<Unreadable>>,
}

/// One consistent state of the table and of the other rows.
pub struct View<'a> {
    pub(super) log: &'a Log,
    pub(super) unconverted: &'a BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) cache: &'a BucketCache,
    pub(super) fetched: &'a Fetched,
    pub(super) needs: &'a Needs,
    /// Whether this run only predicts what an update will read.
    pub(super) is_prediction: bool,
}

impl<'a> View<'a> {
    /// Returns whether the query has got all that it has asked for so far. If not, its result is dropped, so it can skip costly work.
    pub fn is_complete(&self) -> bool {
        !self.is_prediction
            && self.needs.missing.borrow().is_empty()
            && self.needs.unreadable.get().is_none()
    }

    fn find(&self, range: &Range) -> Option<&'a [Row]> {
        let found = self.fetched.iter().find(|it| it.0 == *range);
        let mut missing = self.needs.missing.borrow_mut();
        if found.is_none() && !missing.contains(range) {
            missing.push(range.clone());
        }
        found.map(|it| &*it.1)
    }

    /// Returns the rows of a range outside the table.
    pub fn rows(&self, range: Range) -> &'a [Row] {
        let rows = self.find(&range);
        self.needs.found.borrow_mut().extend(rows.map(|_| range));
        rows.unwrap_or_default()
    }

    /// Returns the value of a row outside the table.
    pub fn row(&self, key: Key) -> Option<&'a Value> {
        self.rows(Range::only(key)).first().map(|it| &it.1)
    }

    /// Returns the keys of a range outside the table.
    pub fn keys(&self, range: Range) -> impl Iterator<Item = &'a Key> + use<'a> {
        self.rows(range.keys_only()).iter().map(|it| &it.0)
    }

    pub(super) fn bucket(&self, bucket: &Bucket) -> Option<Rc<[Entry]>> {
        if let Some(entries) = self.cache.get(bucket.id) {
            return Some(entries);
        }
        let row = self.find(&Range::only(bucket.key()))?.first();
        let decoded = row.map_or(Err(Unreadable::Damaged), |it| Bucket::decode(&it.1.bytes()));
        let decoded = decoded.map_err(|it| self.needs.unreadable.set(Some(it)));
        let entries: Rc<[Entry]> = decoded.ok()?.into();
        self.cache.insert(bucket.id, entries.clone());
        Some(entries)
    }

    /// Returns the value of a key of the table. That of a missing key is empty.
    pub(super) fn get(&self, key: &[u8]) -> Vec<u8> {
        let mut value = Vec::new();
        self.scan_between(key, key, &mut |_, found| value = found.to_vec());
        value
    }

    /// Visits the entries whose keys begin with `prefix`, in order.
    pub(super) fn scan(&self, prefix: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) {
        // A key has the byte 0xff only once.
        self.scan_between(prefix, &[prefix, &[0xff, 0xff]].concat(), visit);
    }

    pub(super) fn scan_between(
        &self,
        first: &[u8],
        last: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) {
        if self.unconverted.is_empty() {
            return self.scan_stored(first, last, visit);
        }
        let mut all = BTreeMap::<Vec<u8>, Vec<u8>>::new();
        let mut add = |key: &[u8], value: &[u8]| all.entry(key.to_vec()).or_default().extend(value);
        self.scan_stored(first, last, &mut add);
        let bounds = (Bound::Included(first), Bound::Included(last));
        for (key, value) in self.unconverted.range::<[u8], _>(bounds) {
            add(key, value);
        }
        for (key, value) in &all {
            visit(key, value);
        }
    }

    fn scan_stored(&self, first: &[u8], last: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) {
        let (directory, bounds) = (&self.log.directory, [first, last].map(Bound::Included));
        let logged = self.log.entries.range::<[u8], _>((bounds[0], bounds[1]));
        let mut logged = logged.peekable();
        let buckets = directory.buckets[directory.position(first)..].iter();
        for bucket in buckets.take_while(|it| *it.first <= *last) {
            let Some(entries) = self.bucket(bucket) else {
                continue;
            };
            let start = entries.partition_point(|it| *it.0 < *first);
            for (key, value) in entries[start..].iter().take_while(|it| *it.0 <= *last) {
                while let Some((earlier, value)) = logged.next_if(|it| it.0 < key) {
                    visit(earlier, value);
                }
                match logged.next_if(|it| it.0 == key) {
                    Some((_, appended)) => visit(key, &[&**value, appended].concat()),
                    None => visit(key, value),
                }
            }
        }
        for (key, value) in logged {
            visit(key, value);
        }
    }
}
