//! Checks that a decoded delta is internally consistent.

use super::delta::{FullDelta, mentioned};
use crate::model::{Dot, DotRun, Minute, ReplicaId, dot};
use crate::replica::Delta;
use crate::util::{ordered, plain};

/// Checks that dots are unique and within the delta's range, that no dot is both live and removed, and that
/// the base minute and the replica table are canonical.
pub(super) fn check(
    delta: &Delta,
    base: Option<Minute>,
    replicas: &[ReplicaId],
) -> Result<(), &'static str> {
    let interval = delta.interval();
    let inside = |run: &DotRun| {
        let Dot { replica, seq } = run.start;
        seq > delta.from.get(replica) && end(run).seq <= delta.to.get(replica)
    };
    // A tombstone may be older than the delta's range, because a delta includes the Fugue parents that the receiver requested.
    let known = |dot: Dot| dot.seq <= delta.from.get(dot.replica).max(delta.to.get(dot.replica));
    let (mut disjoint, mut all_known, mut all_inside) = (true, true, true);
    let mut last = None;
    for_each_sorted_run(delta, |run| {
        disjoint &= last < Some(run.start);
        last = Some(end(&run));
        // A run inside the delta's range needs no separate check against the version vectors.
        let is_inside = inside(&run);
        all_known &= is_inside || known(end(&run));
        all_inside &= is_inside;
    });
    if !disjoint {
        return Err("two operations share an ID");
    }
    if !all_known {
        return Err("operation ID outside the delta's range");
    }
    if !all_inside {
        all_inside = true;
        for items in delta.items.bodies() {
            items.for_each_live(&mut |run| all_inside &= inside(&run));
        }
        (delta.items).for_each_record_run(&mut |run| all_inside &= inside(&run));
        if !all_inside {
            return Err("live item outside the delta's range");
        }
        erasing(delta).for_each(|run| all_inside &= inside(&run));
        if !all_inside {
            return Err("erasure outside the delta's range");
        }
    }
    if !delta.removals.keys().all(|&by| interval.contains(by)) {
        return Err("removal outside the delta's range");
    }
    if !(delta.items.markers.iter()).all(|it| interval.contains(it.by)) {
        return Err("marker outside the delta's range");
    }
    if removes_what_is_there(delta) {
        return Err("item is both live and removed");
    }
    // In the canonical encoding, the base time is the delta's earliest minute, and the replica table has no unused entry.
    let (first, named) = mentioned(&FullDelta::of(delta));
    if first != base {
        return Err("non-canonical base timestamp");
    }
    if named != replicas {
        return Err("unused entry in the replica table");
    }
    Ok(())
}

/// Visits the dots of all items, tombstones and erasures, in dot order.
fn for_each_sorted_run(delta: &Delta, mut each: impl FnMut(DotRun)) {
    let bodies = delta.items.bodies();
    let Some(largest) = bodies.clone().max_by_key(|items| items.run_count()) else {
        return erasing(delta).for_each(each);
    };
    // The largest container is usually in order already, so only the rest is sorted.
    let mut others: Vec<DotRun> = erasing(delta).collect();
    for items in bodies.filter(|&items| !std::ptr::eq(items, largest)) {
        items.for_each_run(&mut |run| others.push(run));
    }
    delta.items.for_each_record_run(&mut |run| others.push(run));
    dot::sort_dots(&mut others, |run| run.start);
    let mut others = others.into_iter().peekable();
    largest.for_each_sorted_run(&mut |run| {
        while let Some(before) = others.next_if(|other| *other < run) {
            each(before);
        }
        each(run);
    });
    others.for_each(each);
}

fn removes_what_is_there(delta: &Delta) -> bool {
    let removals = || delta.removals.values().flat_map(|removal| &removal.runs);
    let mut removed: Vec<DotRun> = Vec::with_capacity(removals().count());
    // The caller has checked that every live dot is in the delta's range, so removals of other authors' dots cannot match.
    removed.extend(removals().filter(|run| delta.to.contains(run.start)));
    ordered::sort(&mut removed);
    // Merge overlapping runs, so that their ends are sorted too.
    removed.dedup_by(|next, run| {
        let overlap = next.start <= end(run);
        if overlap {
            run.len = run.len.max(end(next).seq - run.start.seq + 1);
        }
        overlap
    });
    let mut found = false;
    let mut look = |live: DotRun| {
        let next = removed.partition_point(|run| end(run) < live.start);
        found |= removed.get(next).is_some_and(|run| run.start <= end(&live));
    };
    erasing(delta).for_each(&mut look);
    if !removed.is_empty() {
        delta.items.for_each_record_run(&mut look);
        for items in delta.items.bodies() {
            items.for_each_live(&mut look);
        }
    }
    found
}

/// Iterates over the dots that identify the delta's erasure operations. These dots count as live.
fn erasing(delta: &Delta) -> impl Iterator<Item = DotRun> + '_ {
    let erasures = delta.items.erasures.iter();
    plain(erasures.map(|&(start, _)| DotRun { start, len: 1 }))
}

/// Returns the last dot of a run.
fn end(run: &DotRun) -> Dot {
    run.start.plus(run.len - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::Removal;
    use crate::testing::test;

    #[test]
    fn delta_must_not_remove_its_own_live_dot() {
        let (author, other) = (ReplicaId::new(1), ReplicaId::new(2));
        let run = |replica, seq, len| DotRun {
            start: Dot::new(replica, seq),
            len,
        };
        for (removed, is_live) in [
            (run(author, 5, 1), true),
            (run(author, 1, 9), true),
            (run(author, 1, 4), false),
            (run(other, 5, 1), false),
        ] {
            let mut delta: Delta = Delta::empty();
            delta.from.advance(author, 3);
            delta.to.advance(author, 5);
            // The dot of an erasure is live.
            delta.items.erasures = vec![(Dot::new(author, 5), vec![run(other, 1, 1)])];
            let (minute, runs) = (Minute::default(), vec![removed]);
            delta
                .removals
                .insert(Dot::new(author, 4), Removal { minute, runs });
            let refusal = check(&delta, Some(minute), &[author, other]).err();
            assert_eq!(refusal, is_live.then_some("item is both live and removed"));
        }
    }
}
