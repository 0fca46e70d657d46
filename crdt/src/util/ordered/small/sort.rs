//! A sort over indexes, so that all element types share one instantiation.

use std::cmp::Ordering;
use std::mem;

/// Sorts stably in O(n log n), or O(n) for sorted input.
pub(crate) fn sort<T>(items: &mut [T], compare: &mut dyn FnMut(&T, &T) -> Ordering) {
    let mut order = order(items.len(), &mut |a, b| {
        compare(&items[a as usize], &items[b as usize]).is_gt()
    });
    // Apply the permutation one cycle at a time.
    for start in 0..order.len() {
        let mut at = start;
        loop {
            let from = mem::replace(&mut order[at], at as u32) as usize;
            if from == start || from == at {
                break;
            }
            items.swap(at, from);
            at = from;
        }
    }
}

/// Returns the insertion point of item `at` in the sorted run `start..at`, searching the last
/// [`NEAR`] items. Returns `None` if it is further back, in which case the item starts a new run.
fn near(start: usize, at: usize, mut is_before: impl FnMut(usize) -> bool) -> Option<usize> {
    let first = start.max(at.saturating_sub(NEAR));
    let last = (first..at).rev().find(|&other| !is_before(other));
    let to = last.map_or(first, |last| last + 1);
    (last.is_some() || first == start).then_some(to)
}

/// How many items the insertion sort searches backwards for an item's position.
const NEAR: usize = 8;

/// Returns the sorting permutation, using a natural merge sort. It is empty for a few items that are in order.
fn order(len: usize, is_after: &mut dyn FnMut(u32, u32) -> bool) -> Vec<u32> {
    if len <= NEAR && !(1..len as u32).any(|at| is_after(at - 1, at)) {
        return Vec::new();
    }
    let mut order: Vec<u32> = (0..len as u32).collect();
    let mut starts = vec![0];
    for at in 1..len {
        let start = starts[starts.len() - 1] as usize;
        if let Some(to) = near(start, at, |other| is_after(order[other], at as u32)) {
            order.copy_within(to..at, to + 1);
            order[to] = at as u32;
        } else {
            starts.push(at as u32);
        }
    }
    let mut merged = Vec::with_capacity(if starts.len() > 1 { len } else { 0 });
    while starts.len() > 1 {
        for pair in (0..starts.len()).step_by(2) {
            let start = |part: usize| starts.get(part).map_or(len, |&at| at as usize);
            let part = &order[start(pair)..start(pair + 2)];
            let (mut left, mut right) = part.split_at(start(pair + 1) - start(pair));
            while let (Some(&a), Some(&b)) = (left.first(), right.first()) {
                if is_after(a, b) {
                    merged.push(b);
                    right = &right[1..];
                } else {
                    merged.push(a);
                    left = &left[1..];
                }
            }
            merged.extend_from_slice(left);
            merged.extend_from_slice(right);
        }
        mem::swap(&mut order, &mut merged);
        merged.clear();
        let mut is_first = false;
        starts.retain(|_| {
            is_first = !is_first;
            is_first
        });
    }
    order
}
