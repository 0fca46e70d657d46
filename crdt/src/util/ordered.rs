//! Ordered maps, sets and sorting.
//!
//! Native builds use the standard library. In WebAssembly each `BTreeMap` instantiation costs 5 to
//! 10 KB and each sort 3 KB, so the `small` module replaces them.

#[cfg(any(test, target_arch = "wasm32"))]
#[cfg_attr(not(target_arch = "wasm32"), allow(unreachable_pub, dead_code))]
mod small;

use std::cmp::Ordering;

#[cfg(target_arch = "wasm32")]
pub use small::{Map as BTreeMap, Set as BTreeSet};

#[cfg(not(target_arch = "wasm32"))]
pub use std::collections::{BTreeMap, BTreeSet};

/// Sorts stably with a comparator.
pub fn sort_by<T>(items: &mut [T], mut compare: impl FnMut(&T, &T) -> Ordering) {
    #[cfg(target_arch = "wasm32")]
    small::sort::sort(items, &mut compare);
    #[cfg(not(target_arch = "wasm32"))]
    items.sort_by(&mut compare);
}

/// Sorts stably by key.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], mut key: impl FnMut(&T) -> K) {
    sort_by(items, |a, b| key(a).cmp(&key(b)));
}

/// Sorts unstably with a comparator.
pub fn sort_unstable_by<T>(items: &mut [T], mut compare: impl FnMut(&T, &T) -> Ordering) {
    #[cfg(target_arch = "wasm32")]
    small::sort::sort(items, &mut compare);
    #[cfg(not(target_arch = "wasm32"))]
    items.sort_unstable_by(&mut compare);
}

/// Sorts unstably by key.
pub fn sort_unstable_by_key<T, K: Ord>(items: &mut [T], mut key: impl FnMut(&T) -> K) {
    sort_unstable_by(items, |a, b| key(a).cmp(&key(b)));
}

/// Sorts stably by an integer key. Long inputs use a radix sort, with one pass for every eleven bits in which the keys differ.
pub fn sort_bits<T: Copy>(items: &mut Vec<T>, key: impl Fn(&T) -> u64) {
    if !cfg!(target_arch = "wasm32") {
        if items.is_sorted_by_key(&key) {
            return;
        }
        if items.len() >= RADIX_MIN {
            return sort_many(items, key);
        }
    }
    // Sort (key, index) pairs, so that all item types share one instantiation of the sort.
    let mut order: Vec<(u64, u32)> = items.iter().map(key).zip(0..).collect();
    sort_numbered(&mut order);
    let sorted = order.iter().map(|&(_, at)| items[at as usize]);
    *items = sorted.collect();
}

/// Sorts pairs of a key and its original index.
fn sort_numbered(order: &mut Vec<(u64, u32)>) {
    if order.len() < RADIX_MIN {
        sort(order);
    } else {
        sort_many(order, |&(key, _)| key);
    }
}

/// The minimum length at which radix sort beats comparison sort.
pub(crate) const RADIX_MIN: usize = 512;

fn sort_many<T: Copy>(items: &mut Vec<T>, key: impl Fn(&T) -> u64) {
    const DIGIT: u32 = 11;
    const MASK: usize = (1 << DIGIT) - 1;
    let first = key(&items[0]);
    let differ = items.iter().map(|item| key(item) ^ first);
    let mut differ = differ.fold(0, std::ops::BitOr::bitor);
    let mut sorted = items.clone();
    let mut places = vec![0_u32; 1 << DIGIT];
    while differ != 0 {
        let shift = differ.trailing_zeros();
        differ &= !((MASK as u64) << shift);
        let digit = |item: &T| (key(item) >> shift) as usize & MASK;
        places.fill(0);
        for item in &*items {
            places[digit(item)] += 1;
        }
        let mut next = 0;
        for place in &mut places {
            next += std::mem::replace(place, next);
        }
        for item in &*items {
            let place = &mut places[digit(item)];
            sorted[*place as usize] = *item;
            *place += 1;
        }
        std::mem::swap(items, &mut sorted);
    }
}

/// Sorts unstably.
pub fn sort<T: Ord>(items: &mut [T]) {
    #[cfg(target_arch = "wasm32")]
    small::sort::sort(items, &mut T::cmp);
    #[cfg(not(target_arch = "wasm32"))]
    items.sort_unstable();
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::dot;
    use crate::testing::test;
    use crate::{Dot, ReplicaId};
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn radix_sort_matches_std_sort(seeds in prop::collection::vec((any::<u64>(), 0u32..50), 0..9), many in 1u32..200) {
            let numbers = seeds.iter().flat_map(|&(seed, shift)| {
                (0..many).map(move |i| seed.rotate_left(i) >> shift)
            });
            let mut numbers: Vec<(u64, u32)> = numbers.zip(0..).collect();
            let mut expected = numbers.clone();
            expected.sort_unstable();
            sort_bits(&mut numbers, |&(number, _)| number);
            prop_assert_eq!(numbers, expected);
        }

        #[test]
        fn sorting_by_dot_matches_std_sort(seeds in prop::collection::vec(any::<u64>(), 1..9), many in 1u64..900) {
            let of = |i: u64| ReplicaId::new(seeds[i as usize * 31 % seeds.len()]);
            let mut dots: Vec<Dot> = (0..many).map(|i| Dot::new(of(i), i * 7_919 % 1_009)).collect();
            let mut expected = dots.clone();
            expected.sort_unstable();
            dot::sort_dots(&mut dots, |&dot| dot);
            prop_assert_eq!(dots, expected);
        }
    }
}
