//! Reduces a delta to the changes that a replay has not covered yet.

use crate::causal::DotStore as _;
use crate::container::BodyPayload;
use crate::model::{Dot, DotRun, DotSet, ReplicaId, VersionVector};
use crate::replica::Delta;
use crate::sequence::{Content, RunItems};
use crate::state::DocState;

/// Returns the dots after version `from`, up to version `to`.
pub(in crate::doc) fn dots_between(from: &VersionVector, to: &VersionVector) -> DotSet {
    let mut dots = DotSet::new();
    for (replica, last) in to.difference(from) {
        let start = Dot::new(replica, from.get(replica) + 1);
        let len = last + 1 - start.seq;
        dots.insert_run(DotRun { start, len });
    }
    dots
}

/// Returns the changes of a delta after each replica's `floor`, without its other dependencies. Also returns the earlier dots that
/// the delta deletes by their absence.
pub(super) fn after(commit: &Delta, floor: &dyn Fn(ReplicaId) -> u64) -> (Delta, DotSet) {
    let (mut news, mut overlap) = (Delta::empty(), VersionVector::new());
    for (replica, last) in commit.to.iter() {
        overlap.advance(replica, last.min(floor(replica)));
        if last > floor(replica) {
            news.from.advance(replica, floor(replica));
            news.to.advance(replica, last);
        }
    }
    if news.to.is_empty() {
        return (news, DotSet::new());
    }
    let old = dots_between(&commit.from, &overlap);
    let is_new = |dot: Dot| dot.seq > floor(dot.replica);
    (news.items, news.removals) = (commit.items.clone(), commit.removals.clone());
    news.complete = commit.complete;
    news.removals.retain(|&by, _| is_new(by));
    news.items.erasures.retain(|it| is_new(it.0));
    news.items.markers.retain(|it| is_new(it.by));
    for (_, body) in &mut news.items.bodies {
        match body {
            BodyPayload::Map { values, children } => {
                values.retain(|it| is_new(it.sibling.dot));
                children.retain(|it| is_new(it.sibling.dot));
            }
            BodyPayload::Set(items) => items.retain(|it| is_new(it.sibling.dot)),
            BodyPayload::Counter(tallies) => tallies.retain(|it| is_new(it.dot)),
            BodyPayload::List(runs) | BodyPayload::Tree(runs) => trim_runs(runs, floor),
            BodyPayload::Text(text) => {
                trim_runs(&mut text.runs, floor);
                text.marks.retain(|it| is_new(it.sibling.dot));
                text.drop_revivals(&old);
            }
        }
    }
    news.items.tidy();
    (news, old.difference(&DocState::dots_of(&commit.items)))
}

fn trim_runs<C: Content>(runs: &mut RunItems<C>, floor: &dyn Fn(ReplicaId) -> u64) {
    let mut new = Vec::new();
    for run in runs.iter() {
        let seen = floor(run.start.replica);
        new.extend(run.after(seen));
    }
    *runs = new.into();
}
