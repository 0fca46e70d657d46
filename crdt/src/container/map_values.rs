//! The plain values of a map, which stay packed from a load until the first write.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use super::payload_view::EntriesView;
use crate::causal::{DotStore, Sibling};
use crate::limits::SIBLINGS_MAX;
use crate::model::{DotRun, DotSet, Interval, MergeError, Value, VersionVector};
use crate::types::{EntryRef, LwwMap, MapItem, Record};
use crate::util::{KeyString, plain};

/// The packed values of one map.
pub(crate) type MapRecord = Record<KeyString, Value>;

type Table = LwwMap<KeyString, Value>;
type Item = MapItem<KeyString, Value>;
type Entry<'a> = EntryRef<'a, KeyString, Value>;

/// The plain values of a map. The methods of this type work on either form. Any other method of [`LwwMap`] unpacks a record.
#[derive(Clone, Debug)]
pub(crate) enum MapValues {
    Table(Table),
    /// A record, and its table if a shared reference has needed one.
    Packed(Box<(MapRecord, OnceLock<Table>)>),
}

impl Default for MapValues {
    fn default() -> Self {
        Self::Table(Table::default())
    }
}

impl From<MapRecord> for MapValues {
    fn from(record: MapRecord) -> Self {
        Self::Packed(Box::new((record, OnceLock::new())))
    }
}

impl Deref for MapValues {
    type Target = Table;

    #[inline]
    fn deref(&self) -> &Table {
        match self {
            Self::Table(table) => table,
            Self::Packed(packed) => unpacked(packed),
        }
    }
}

impl DerefMut for MapValues {
    #[inline]
    fn deref_mut(&mut self) -> &mut Table {
        if let Self::Packed(_) = self {
            self.unpack();
        }
        match self {
            Self::Table(table) => table,
            Self::Packed(_) => unreachable!("the record was just unpacked"),
        }
    }
}

#[cold]
fn unpacked((record, table): &(MapRecord, OnceLock<Table>)) -> &Table {
    table.get_or_init(|| {
        let mut table = Table::default();
        table.append(items_of(record, None));
        table
    })
}

/// Copies the entries of a record, optionally only those in an interval.
fn items_of(record: &MapRecord, interval: Option<Interval<'_>>) -> Vec<Item> {
    let mut items = Vec::with_capacity(record.len());
    for entry in record.entries() {
        let (dot, stamp) = (entry.dot, entry.stamp);
        if interval.is_none_or(|it| it.contains(dot)) {
            let (key, value) = (entry.key.clone(), entry.value.clone());
            let sibling = Sibling { dot, stamp, value };
            items.push(MapItem { key, sibling });
        }
    }
    items
}

impl MapValues {
    #[cold]
    fn unpack(&mut self) {
        if let Self::Packed(packed) = self {
            unpacked(packed);
            *self = Self::Table(packed.1.take().unwrap_or_default());
        }
    }

    #[inline]
    fn record(&self) -> Option<&MapRecord> {
        match self {
            Self::Table(_) => None,
            Self::Packed(packed) => Some(&packed.0),
        }
    }

    /// Whether the values are a record without a table.
    pub(crate) fn is_packed(&self) -> bool {
        matches!(self, Self::Packed(packed) if packed.1.get().is_none())
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.record().map_or_else(|| Table::len(self), Record::len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of values, including concurrent siblings.
    #[inline]
    pub(crate) fn live_len(&self) -> usize {
        (self.record()).map_or_else(|| Table::live_len(self), Record::len)
    }

    /// Returns the winning entry of a key.
    #[inline]
    pub(crate) fn winner(&self, key: &str) -> Option<Entry<'_>> {
        match self.record() {
            Some(record) => record.find(key),
            None => Table::winner(self, key),
        }
    }

    /// Iterates over the winning entries in key order.
    pub(crate) fn winners(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut table = self.record().is_none().then(|| self.iter());
        let mut at = 0..;
        plain(std::iter::from_fn(move || match &mut table {
            Some(table) => table.find_map(|(key, it)| Some(EntryRef::new(key, it.winner()?))),
            None => self.record()?.entry(at.next()?),
        }))
    }

    /// Returns a view of all entries, for the encoder.
    pub(crate) fn view(&self) -> EntriesView<'_, KeyString, Value> {
        (self.record()).map_or_else(|| EntriesView::Stored(self), EntriesView::Packed)
    }

    /// Returns the dots of all values as sorted runs.
    pub(crate) fn dot_runs(&self) -> Vec<DotRun> {
        (self.record()).map_or_else(|| Table::dot_runs(self), |it| it.dot_runs().collect())
    }

    /// See [`LwwMap::is_in`].
    pub(crate) fn is_in(&self, interval: Interval<'_>) -> bool {
        match self.record() {
            Some(record) => record.entries().all(|it| interval.contains(it.dot)),
            None => Table::is_in(self, interval),
        }
    }

    /// See [`DotStore::collect`].
    pub(crate) fn collect(&self, interval: Interval<'_>) -> Vec<Item> {
        match self.record() {
            Some(record) => items_of(record, Some(interval)),
            None => Table::collect(self, interval),
        }
    }

    /// See [`DotStore::live_in`].
    pub(crate) fn live_in(&self, interval: Interval<'_>) -> DotSet {
        let Some(record) = self.record() else {
            return Table::live_in(self, interval);
        };
        let mut live = DotSet::new();
        for entry in record.entries().filter(|it| interval.contains(it.dot)) {
            live.insert(entry.dot);
        }
        live
    }

    /// See [`DotStore::check`].
    #[allow(clippy::ptr_arg, reason = "a `DotStore` takes its payload type")]
    pub(crate) fn check(&self, items: &Vec<Item>, seen: &VersionVector) -> Result<(), MergeError> {
        // A record has one value for each key, so a few more cannot exceed the limit.
        if self.record().is_some() && items.len() < SIBLINGS_MAX {
            return Ok(());
        }
        Table::check(self, items, seen)
    }

    /// See [`LwwMap::absorb`].
    pub(crate) fn absorb(&mut self, items: Cow<'_, [Item]>, seen: &VersionVector) {
        if self.record().is_none() || !items.iter().all(|it| seen.contains(it.sibling.dot)) {
            Table::absorb(self, items, seen);
        }
    }
}
