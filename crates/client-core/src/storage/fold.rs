//! Moves entries from the log into buckets, and sets damaged rows aside.
//!
//! A fold is the only step that removes bytes from the table, so each erasure and removal folds the keys that it changes.

use std::rc::Rc;

use driftwood_crdt::codec::Writer;
use driftwood_crdt::ordered::{self, BTreeMap};

use super::backend::{COMMITS, Environment, Key, Limits, Part, Range, Write};
use super::block::{self, Entry};
use super::log::{self, BUCKETS, Bucket, Directory, Log, Stamps};
use super::record::{Kind, Unreadable};
use super::view::View;
use super::{copy, layout};

/// Each connection reads the whole log first, so these limits bound its start.
const LOG_STORED_BYTES_MAX: usize = 96 << 10;
const LOG_BYTES_MAX: usize = 1 << 20;
/// The most buckets that a fold rewrites in order to shorten the log. That keeps it within one short task.
const BUCKETS_PER_FOLD: usize = 4;

/// Returns whether the log exceeds `factor` times a limit.
pub(super) fn is_due(log: &Log, environment: &dyn Environment, factor: usize) -> bool {
    log.rows / factor > environment.limits().log_rows
        || log.stored_bytes / factor > LOG_STORED_BYTES_MAX
        || log.bytes / factor > LOG_BYTES_MAX
}

/// Returns a random number that JavaScript can hold exactly, and that has a short encoding.
pub(super) fn random_id(environment: &dyn Environment) -> u64 {
    environment.random() >> 16
}

/// The pending entries that belong into one bucket, or into new ones.
struct Group {
    bucket: Option<usize>,
    entries: Vec<Entry>,
    is_chosen: bool,
}

/// Divides sorted entries by the bucket whose range has them. A bucket has the keys of only one section, which is their first byte.
fn group(
    directory: &Directory,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    limits: &Limits,
) -> Vec<Group> {
    let buckets = &directory.buckets;
    let mut runs = Vec::<((usize, bool, u8), Vec<Entry>)>::new();
    for entry in entries {
        let index = directory.position(&entry.0);
        let is_inside = buckets.get(index).is_some_and(|it| it.first <= entry.0);
        let place = (index, is_inside, entry.0[0]);
        match runs.last_mut() {
            Some(run) if run.0 == place => run.1.push(entry),
            _ => runs.push((place, vec![entry])),
        }
    }
    let mut groups = Vec::<Group>::new();
    for ((index, is_inside, section), mut entries) in runs {
        let has_section = |it: &usize| buckets.get(*it).is_some_and(|it| it.first[0] == section);
        let bucket = match () {
            () if is_inside => Some(index),
            () if block::size_of(&entries) >= limits.bucket_bytes_min => None,
            () => [index.wrapping_sub(1), index].into_iter().find(has_section),
        };
        match groups.last_mut() {
            Some(last) if bucket.is_some() && last.bucket == bucket => {
                last.entries.append(&mut entries);
            }
            _ => groups.push(Group {
                bucket,
                entries,
                is_chosen: false,
            }),
        }
    }
    groups
}

/// Returns the writes that append `changed` to the table, after emptying the `cleared` keys, and fold all of those keys.
pub(super) fn fold(
    view: &View<'_>,
    environment: &dyn Environment,
    (changed, cleared): (&[Entry], &[Vec<u8>]),
    stamps: Stamps,
) -> Vec<Write> {
    let (log, mut pending) = (view.log, view.log.entries.clone());
    // Each key that must be folded, and whether it starts empty.
    let mut forced = BTreeMap::<Vec<u8>, Vec<u8>>::new();
    for key in cleared {
        pending.insert(key.clone(), Vec::new());
        forced.insert(key.clone(), vec![1]);
    }
    for (key, value) in changed {
        pending.entry(key.clone()).or_default().extend(value);
        forced.entry(key.clone()).or_default();
    }
    let limits = environment.limits();
    let mut groups = group(&log.directory, pending, &limits);
    for group in &mut groups {
        group.is_chosen = group.entries.iter().any(|it| forced.contains_key(&it.0));
    }
    for _ in 0..BUCKETS_PER_FOLD {
        let rest = groups.iter_mut().filter(|it| !it.is_chosen);
        let rest: Vec<_> = rest.map(|it| (block::size_of(&it.entries), it)).collect();
        if rest.iter().map(|it| it.0).sum::<usize>() > limits.log_bytes_kept
            && let Some((_, largest)) = rest.into_iter().max_by_key(|it| it.0)
        {
            largest.is_chosen = true;
        }
    }
    let old = |group: &Group| {
        let index = group.bucket.filter(|_| group.is_chosen)?;
        Some(&log.directory.buckets[index])
    };
    let bases: Vec<_> = groups.iter().map(|it| view.bucket(old(it)?)).collect();
    if !view.is_complete() {
        return Vec::new();
    }

    let mut buckets = log.directory.buckets.clone();
    let mut writes = vec![Write::Delete(Range::numbered_from(COMMITS, 0))];
    let mut kept = Vec::new();
    for (mut group, base) in groups.into_iter().zip(bases) {
        if !group.is_chosen {
            kept.append(&mut group.entries);
            continue;
        }
        if let Some(old) = old(&group) {
            buckets.retain(|it| it.id != old.id);
            writes.push(Write::Delete(Range::only(old.key())));
        }
        let is_cleared = |key: &[u8]| forced.get(key).is_some_and(|it| !it.is_empty());
        let merged = merge(&base.unwrap_or_default(), group.entries, &is_cleared);
        for entries in split(merged, limits.bucket_bytes_max) {
            let bucket = Bucket::of(random_id(environment), &entries).expect("it has entries");
            let mut out = Writer::new();
            block::write_entries(&mut out, &entries);
            let row = block::pack(Kind::Bucket, &out.into_vec());
            writes.push(Write::Put(bucket.key(), (*row).into()));
            view.cache.insert(bucket.id, entries);
            buckets.insert(buckets.partition_point(|it| it.last < bucket.first), bucket);
        }
    }
    writes.push(log::commit(Some(&Directory { stamps, buckets }), &kept));
    writes
}

fn merge(base: &[Entry], pending: Vec<Entry>, is_cleared: &dyn Fn(&[u8]) -> bool) -> Vec<Entry> {
    let (mut merged, mut base) = (Vec::new(), base.iter().peekable());
    for (key, appended) in pending {
        while let Some(earlier) = base.next_if(|it| it.0 < key) {
            merged.push(earlier.clone());
        }
        let old = base.next_if(|it| it.0 == key).filter(|_| !is_cleared(&key));
        let value = [old.map_or(&[][..], |it| &it.1), &appended].concat();
        let value = copy::reduce(&key, &value);
        if !value.is_empty() {
            merged.push((key, value));
        }
    }
    merged.extend(base.cloned());
    merged
}

/// Divides entries into buckets of about equal size.
fn split(entries: Vec<Entry>, bytes_max: usize) -> Vec<Rc<[Entry]>> {
    let total = block::size_of(&entries);
    let target = total / total.div_ceil(bytes_max).max(1);
    let (mut buckets, mut bucket, mut size) = (Vec::new(), Vec::new(), 0);
    for entry in entries {
        if size > target {
            buckets.push(std::mem::take(&mut bucket).into());
            size = 0;
        }
        size += entry.0.len() + entry.1.len();
        bucket.push(entry);
    }
    buckets.extend((!bucket.is_empty()).then(|| bucket.into()));
    buckets
}

/// Returns the writes that move the damaged commits and buckets out of the table. There are none if another connection has done that.
///
/// The directory is rebuilt from the buckets, because it may be among the damaged rows. The replica ID pool is emptied, because the
/// lost changes' dots must not be used again.
pub(super) fn repair(view: &View<'_>, environment: &dyn Environment) -> Vec<Write> {
    let (log, rows) = (view.log, view.rows(Range::under(Key::new(&[BUCKETS]))));
    let (mut damaged, mut buckets) = (log.damaged.clone(), Vec::new());
    for row in rows {
        match Bucket::decode(&row.1.bytes()) {
            Ok(entries) => buckets.extend(row.0.number(1).and_then(|id| Bucket::of(id, &entries))),
            Err(Unreadable::Damaged) => damaged.push(row.clone()),
            Err(Unreadable::TooNew) => view.needs.unreadable.set(Some(Unreadable::TooNew)),
        }
    }
    if damaged.is_empty() && buckets.len() == log.directory.buckets.len() || !view.is_complete() {
        return Vec::new();
    }
    let mut writes = vec![Write::Delete(Range::numbered_from(COMMITS, 0))];
    writes.push(Write::Delete(layout::pools()));
    let id = || random_id(environment);
    for (key, value) in damaged {
        writes.push(Write::Delete(Range::only(key)));
        let key = Key::new(&[layout::DAMAGED]).with(Part::Number(id()));
        writes.push(Write::Put(key, value));
    }
    ordered::sort_by(&mut buckets, |a, b| a.first.cmp(&b.first));
    let stamps = Stamps {
        repair: id(),
        removal: id(),
        adoption: id(),
    };
    let entries: Vec<_> = log.entries.clone().into_iter().collect();
    writes.push(log::commit(Some(&Directory { stamps, buckets }), &entries));
    writes
}
