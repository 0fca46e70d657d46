//! The packed form of a small map, which shares its keys with other maps.

use std::sync::Arc;

use super::{EntryRef, MapItem};
use crate::model::{Dot, DotRun, ReplicaId, Timestamp};

/// The keys that some records share, in ascending order. Each key has a default value, which a record need not store.
pub(crate) type Layout<K, V> = Arc<Vec<(K, V)>>;

/// A field before it is packed. It has no value if that is the layout's default.
pub(crate) type Unpacked<V> = MapItem<(), Option<V>>;

/// The maximum number of keys in a record.
pub(crate) const RECORD_KEYS_MAX: usize = 127;

/// A read-only map that has exactly one value for each key of its layout.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Record<K, V> {
    layout: Layout<K, V>,
    /// One field for each key of the layout.
    fields: Vec<Field>,
    /// The values that differ from the layout's defaults.
    values: Vec<V>,
    /// The dots and timestamps of the fields, in dot order.
    writes: Vec<Write>,
}

#[derive(Clone, Copy, PartialEq, Default, Debug)]
struct Field {
    /// The index in [`Record::values`]. An index beyond the end selects the default.
    value: u8,
    /// The index in [`Record::writes`].
    write: u8,
    /// The distances of the field's dot and timestamp from the first ones of that write.
    offset: u8,
    ticks: u8,
}

/// Fields with consecutive dots and nearly equal timestamps, such as those of one transaction.
#[derive(Clone, PartialEq, Debug)]
struct Write {
    start: Dot,
    stamp: Timestamp,
    len: u8,
    /// The greatest [`Field::ticks`].
    ticks: u8,
}

impl Write {
    /// Adds a field if it continues this write, and returns its ticks.
    fn extend(&mut self, dot: Dot, stamp: Timestamp) -> Option<u8> {
        let ticks = u8::try_from(stamp.get().checked_sub(self.stamp.get())?).ok()?;
        (dot == self.start.plus(self.len.into())).then(|| {
            (self.len, self.ticks) = (self.len + 1, self.ticks.max(ticks));
            ticks
        })
    }

    fn stamp_at(&self, ticks: u8) -> Timestamp {
        Timestamp::from_bits(self.stamp.get() + u64::from(ticks))
    }
}

impl<K, V> Record<K, V> {
    /// Takes the values out of `items`, which has one item for each key of `layout`.
    ///
    /// `order` holds each index of `items` once, and is left sorted by dot. Records of one layout are usually written in the same
    /// order, so passing the previous result makes the sort linear.
    pub(crate) fn pack(layout: &Layout<K, V>, items: &mut [Unpacked<V>], order: &mut [u8]) -> Self {
        let dot = |at: u8| items[usize::from(at)].sibling.dot;
        for mut at in 1..order.len() {
            while at > 0 && dot(order[at]) < dot(order[at - 1]) {
                order.swap(at, at - 1);
                at -= 1;
            }
        }
        let mut fields = vec![Field::default(); items.len()];
        // The link to a new map takes the dot after its first field, which makes two writes.
        let (mut writes, mut own) = (Vec::<Write>::with_capacity(2), 0);
        for at in order.iter().map(|&at| usize::from(at)) {
            let (sibling, field) = (&items[at].sibling, &mut fields[at]);
            let (start, stamp) = (sibling.dot, sibling.stamp);
            let last = writes.last_mut();
            match last.and_then(|last| Some((last.len, last.extend(start, stamp)?))) {
                Some(distances) => (field.offset, field.ticks) = distances,
                None => writes.push(Write {
                    start,
                    stamp,
                    len: 1,
                    ticks: 0,
                }),
            }
            field.write = (writes.len() - 1) as u8;
            own += usize::from(sibling.value.is_some());
        }
        let mut values = Vec::with_capacity(own);
        for (field, item) in fields.iter_mut().zip(items) {
            field.value = u8::MAX;
            if let Some(value) = item.sibling.value.take() {
                field.value = values.len() as u8;
                values.push(value);
            }
        }
        Self {
            layout: layout.clone(),
            fields,
            values,
            writes,
        }
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.fields.len()
    }

    /// Returns the entry at a position in key order.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(crate) fn entry(&self, at: usize) -> Option<EntryRef<'_, K, V>> {
        let (field, (key, default)) = (self.fields.get(at)?, self.layout.get(at)?);
        let write = &self.writes[usize::from(field.write)];
        Some(EntryRef {
            key,
            dot: write.start.plus(field.offset.into()),
            stamp: write.stamp_at(field.ticks),
            value: self.values.get(usize::from(field.value)).unwrap_or(default),
        })
    }

    /// Iterates over the entries in key order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = EntryRef<'_, K, V>> {
        (0..).map_while(|at| self.entry(at))
    }

    /// Returns the entry of a key. O(log n).
    pub(crate) fn find(&self, key: &str) -> Option<EntryRef<'_, K, V>>
    where
        K: AsRef<str>,
    {
        let at = (self.layout).binary_search_by(|(other, _)| other.as_ref().cmp(key));
        self.entry(at.ok()?)
    }

    /// Iterates over the dots as sorted runs. Adjacent runs are not always joined.
    pub(crate) fn dot_runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        self.writes.iter().map(|write| DotRun {
            start: write.start,
            len: write.len.into(),
        })
    }

    /// Returns the earliest timestamp.
    pub(crate) fn first_stamp(&self) -> Option<Timestamp> {
        self.writes.iter().map(|write| write.stamp).min()
    }

    /// Returns the greatest timestamp, optionally of one replica only.
    pub(crate) fn max_stamp(&self, of: Option<ReplicaId>) -> Option<Timestamp> {
        let writes = self.writes.iter();
        let writes = writes.filter(|write| of.is_none_or(|of| write.start.replica == of));
        writes.map(|write| write.stamp_at(write.ticks)).max()
    }
}
