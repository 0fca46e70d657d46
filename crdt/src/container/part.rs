//! A part of a container that takes no memory before there is something in it.

use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

use super::list::ListBody;
use super::text::TextBody;
use super::tree::TreeBody;
use super::MapBody;
use crate::{OrSet, PnCounter, Value};

/// What is empty until it is first changed: of a container that a peer names in three bytes no more is
/// made than its name.
#[derive(Clone, Debug)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> Default for LazyBox<T> {
    fn default() -> Self {
        Self(None)
    }
}

/// What has an empty one that all share.
pub(crate) trait SharedEmpty: Default + 'static {
    /// That one.
    fn empty() -> &'static Self;
}

impl<T: SharedEmpty> Deref for LazyBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::empty())
    }
}

impl<T: SharedEmpty> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

macro_rules! shared {
    ($($name:ident: $part:ty),*) => {
        /// One of each.
        #[derive(Default)]
        struct Empty {
            $($name: $part),*
        }

        static EMPTY: LazyLock<Empty> = LazyLock::new(Default::default);

        $(impl SharedEmpty for $part {
            fn empty() -> &'static Self {
                &EMPTY.$name
            }
        })*
    };
}

shared!(
    map: MapBody,
    list: ListBody,
    text: TextBody,
    set: OrSet<Value>,
    counter: PnCounter,
    tree: TreeBody
);
