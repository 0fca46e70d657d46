//! The entries of a map or set, wherever they lie: in a delta or in the store.

use crate::map::{EntryRef, MapItem};
use crate::{KeyPrefix, LwwMap, Minute};

/// Entries in order of key and dot.
pub(crate) enum EntriesView<'a, K, V> {
    Items(&'a [MapItem<K, V>]),
    /// All of a map.
    Stored(&'a LwwMap<K, V>),
    /// Some of a map.
    Listed(&'a [EntryRef<'a, K, V>]),
}

impl<'a, K: KeyPrefix + Clone, V> EntriesView<'a, K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Items(items) => items.len(),
            Self::Stored(map) => map.live_len(),
            Self::Listed(entries) => entries.len(),
        }
    }

    /// Calls back with each, in order.
    #[inline]
    pub(crate) fn for_each(&self, mut each: impl FnMut(EntryRef<'a, K, V>)) {
        // In a browser one function for all that is done with them is less to load.
        #[cfg(target_arch = "wasm32")]
        let each: &mut dyn FnMut(EntryRef<'a, K, V>) = &mut each;
        #[cfg(not(target_arch = "wasm32"))]
        let each = &mut each;
        self.give(each);
    }

    fn give<F: FnMut(EntryRef<'a, K, V>) + ?Sized>(&self, each: &mut F) {
        match *self {
            Self::Items(items) => items.iter().for_each(|item| each(EntryRef::from(item))),
            Self::Stored(map) => map.iter().for_each(|(key, register)| {
                let siblings = register.siblings().iter();
                siblings.for_each(|sibling| each(EntryRef::new(key, sibling)));
            }),
            Self::Listed(entries) => entries.iter().for_each(|entry| each(*entry)),
        }
    }

    /// The minute of the first that was written.
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        let mut first = None;
        match self {
            // In a browser what is loaded counts more than what is computed.
            Self::Stored(map) if !cfg!(target_arch = "wasm32") => first = map.first_stamp(),
            _ => self.for_each(|entry| {
                first = Some(first.map_or(entry.stamp, |first| entry.stamp.min(first)));
            }),
        }
        first.map(Minute::from)
    }
}
