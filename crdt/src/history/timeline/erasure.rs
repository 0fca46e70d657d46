//! Removes erased content from the versions of a timeline.
//!
//! An erasure lists dots, and a map key's earlier values are found through the key of such a dot. A timeline may lack that dot,
//! because the value was written and replaced between two versions. The key is then inferred from what that interval replaced.

use super::{decode, TimelineVersion};
use crate::causal::DotStore as _;
use crate::container::{BodyPayload, Cell};
use crate::doc::Doc;
use crate::history::redact::{paths, Redaction};
use crate::history::JournalError;
use crate::model::{Dot, DotRun, DotSet, Interval, Path, VersionVector};
use crate::replica::Delta;
use crate::state::DocState;
use crate::util::ordered::BTreeMap;

/// Applies new `erasures` to all versions. `tip` is the newest version. `unrecorded` holds the encoded deltas that it was made of.
pub(super) fn redact(
    versions: &mut [TimelineVersion],
    mut tip: Doc,
    erasures: &[(Dot, Vec<DotRun>)],
    unrecorded: &[&[u8]],
) -> Result<(), JournalError> {
    let mut deltas = Vec::with_capacity(versions.len());
    for version in versions.iter() {
        deltas.push(tip.with_explicit_path(version.delta()?)?);
    }
    let mut known = DotSet::new();
    let mut note = |delta: &Delta| {
        known.extend(&DocState::dots_of(&delta.items));
        known.extend(&delta.items.element_dots());
    };
    deltas.iter().for_each(&mut note);
    for bytes in unrecorded {
        note(&decode(bytes)?.0);
    }

    let mut dots: DotSet = erasures
        .iter()
        .flat_map(|(_, runs)| runs)
        .copied()
        .collect();
    let removed = versions.iter().flat_map(|it| &it.removed);
    let overwritten = removed.filter(|it| {
        [it.by, it.last]
            .iter()
            .flatten()
            .any(|by| dots.contains(by.dot))
    });
    let overwritten: DotSet = overwritten.map(|it| it.run).collect();
    add_values(&mut dots, &deltas, &overwritten, &|_| true);
    for (by, runs) in erasures {
        let mut erased: DotSet = runs.iter().copied().collect();
        if !erased.meets(&known) {
            // A value that the eraser wrote before the erasure, and that is still there, rules out its key.
            let may_be_meant = |(path, key): (&Path, &str)| {
                let values = tip.at(path).as_map().conflicts(key);
                !values
                    .iter()
                    .any(|it| it.dot.replica == by.replica && it.dot.seq < by.seq)
            };
            let mut candidates = concurrent_suspects(versions, *by, unrecorded, &known)?;
            erased.extend(&candidates.difference(&known));
            candidates.extend(&suspects(versions, &erased, &known));
            add_values(&mut dots, &deltas, &candidates, &may_be_meant);
            for bytes in unrecorded {
                add_values(&mut dots, &[decode(bytes)?.0], &candidates, &may_be_meant);
            }
        }
    }

    add_deleted_descendants(&mut dots, &deltas, &tip);

    let mut redaction = Redaction::of(dots, tip.inner.store().erased_dots().clone());
    for delta in &deltas {
        redaction.look_at(delta);
    }
    for bytes in unrecorded {
        redaction.look_at(&decode(bytes)?.0);
    }
    tip.keep_tombstones(false);
    redaction.spare(&tip);
    for (version, mut delta) in versions.iter_mut().zip(deltas) {
        if redaction.redact(&mut delta) {
            delta.items.omit_path();
            version.content = delta.encode();
            version.decoded_bytes = decode(&version.content)?.1;
        }
    }
    Ok(())
}

/// Adds to `dots` the tree nodes that were deleted from under an erased node. An erasure lists only the nodes that were still there.
fn add_deleted_descendants(dots: &mut DotSet, deltas: &[Delta], tip: &Doc) {
    let mut nodes: BTreeMap<Dot, (Option<Dot>, Vec<Dot>)> = BTreeMap::new();
    for (_, body) in deltas.iter().flat_map(|it| &it.items.bodies) {
        if let BodyPayload::Tree(runs) = body {
            for (dot, cell) in runs.living() {
                let (parent, own) = nodes.entry(cell.about().unwrap_or(dot)).or_default();
                *parent = cell.other().and_then(Cell::under);
                own.push(dot);
            }
        }
    }
    let (from, to) = (&VersionVector::new(), tip.version());
    let alive = tip.inner.store().live_in(Interval { from, to });
    let mut children: BTreeMap<Dot, Vec<Dot>> = BTreeMap::new();
    for (&node, (parent, own)) in &nodes {
        if let Some(parent) = parent.filter(|_| !own.iter().any(|&it| alive.contains(it))) {
            children.entry(parent).or_default().push(node);
        }
    }
    let mut open: Vec<Dot> = children
        .keys()
        .copied()
        .filter(|&it| dots.contains(it))
        .collect();
    while let Some(parent) = open.pop() {
        for node in children.remove(&parent).unwrap_or_default() {
            dots.insert(node);
            nodes[&node].1.iter().for_each(|&it| dots.insert(it));
            open.push(node);
        }
    }
}

/// Returns the content that may have been replaced by one of the unrecorded values in `erased`.
fn suspects(versions: &[TimelineVersion], erased: &DotSet, known: &DotSet) -> DotSet {
    let covers = |it: &&TimelineVersion| {
        it.changes
            .iter()
            .any(|&run| erased.parts_in(run).next().is_some())
    };
    let removed = versions.iter().filter(covers).flat_map(|it| &it.removed);
    let unexplained = removed.filter(|it| it.by.is_none_or(|by| !known.contains(by.dot)));
    unexplained.map(|it| it.run).collect()
}

/// Returns the content that the author of the erasure `by` may have replaced, although another change removed it first.
fn concurrent_suspects(
    versions: &[TimelineVersion],
    by: Dot,
    unrecorded: &[&[u8]],
    known: &DotSet,
) -> Result<DotSet, JournalError> {
    let upload = unrecorded
        .iter()
        .find(|it| Delta::span(it).is_ok_and(|(_, to)| to.contains(by)));
    let Some((upload, _)) = upload.map(|it| decode(it)).transpose()? else {
        return Ok(DotSet::new());
    };
    if !upload.from.is_empty() {
        let replacements = upload
            .removals
            .iter()
            .filter(|(dot, _)| !known.contains(**dot));
        return Ok(replacements.flat_map(|(_, it)| &it.runs).copied().collect());
    }
    // A whole state does not list its removals, but its version tells what its sender had seen.
    let removed = versions.iter().flat_map(|it| &it.removed);
    let unseen = removed.filter(|it| {
        upload.to.contains(it.run.start) && it.last.is_none_or(|by| !upload.to.contains(by.dot))
    });
    let (mut written, mut explained) = (DotSet::new(), DocState::dots_of(&upload.items));
    for bytes in unrecorded {
        let (delta, _) = decode(bytes)?;
        written.extend(&DocState::dots_of(&delta.items));
        let seen = delta
            .removals
            .iter()
            .filter(|(dot, _)| upload.to.contains(**dot));
        seen.flat_map(|(_, it)| &it.runs)
            .for_each(|&run| explained.insert_run(run));
    }
    let missing = written.difference(&explained);
    let missing = missing.runs().filter(|run| upload.to.contains(run.start));
    Ok(unseen.map(|it| it.run).chain(missing).collect())
}

/// Adds to `dots` those `candidates` that are set elements, or map values at a key that satisfies `accepts`.
fn add_values(
    dots: &mut DotSet,
    deltas: &[Delta],
    candidates: &DotSet,
    accepts: &dyn Fn((&Path, &str)) -> bool,
) {
    for delta in deltas.iter().filter(|_| !candidates.is_empty()) {
        let paths = paths(&delta.items);
        for (number, body) in &delta.items.bodies {
            if let BodyPayload::Map { values, .. } = body {
                for item in values
                    .iter()
                    .filter(|it| candidates.contains(it.sibling.dot))
                {
                    if accepts((&paths[*number as usize], item.key.as_str())) {
                        dots.insert(item.sibling.dot);
                    }
                }
            } else if let BodyPayload::Set(items) = body {
                let found = items.iter().map(|it| it.sibling.dot);
                found
                    .filter(|&it| candidates.contains(it))
                    .for_each(|it| dots.insert(it));
            }
        }
    }
}
