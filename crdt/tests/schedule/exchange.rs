//! Delivery of deltas between replicas, in the engine and in the model.

use std::fmt::Write;
use std::rc::Rc;

use driftwood_crdt::{Changes, Delta, Doc, ImportError, MergeError, ReplicaId, VersionVector};

use super::calls::{dot_of, path_of};
use super::changes;
use super::world::{Care, Sent, World, decode, span};
use crate::model::{self, OpId, OpSet};

/// The maximum number of attempts per sync. Each retry adds the tombstones that the receiver asked for.
const ASKING_MAX: usize = 4;

impl World {
    /// Encodes a delta and adds it to the sent deltas, which later steps can deliver.
    pub(super) fn send(&mut self, delta: &Delta, living: OpSet) {
        let bytes = delta.encode();
        let read = decode(&bytes);
        assert_eq!(read, *delta, "the delta did not round-trip");
        self.sent.push(Rc::new(Sent {
            bytes,
            delta: read,
            living,
        }));
    }

    pub(super) fn deliver(&mut self, to: usize, which: usize) -> Option<usize> {
        if self.sent.is_empty() {
            return None;
        }
        let which = which % self.sent.len();
        let sent = Rc::clone(&self.sent[which]);
        let missing = self.merge(to, &sent.delta, &sent.living, &format!("#{which}"));
        missing.is_none().then_some(to)
    }

    pub(super) fn sync(&mut self, from: usize, to: usize) {
        let living = self.peers[from].model.living();
        let since = self.peers[to].doc.version();
        let mut delta = self.peers[from].doc.delta_since(since);
        for _ in 0..ASKING_MAX {
            delta = decode(&delta.encode());
            let Some(missing) = self.merge(to, &delta, &living, "it") else {
                break;
            };
            let since = self.peers[to].doc.version();
            delta = self.peers[from].doc.delta_with_anchors(since, &missing);
        }
        let (from, to) = (&self.peers[from].doc, &self.peers[to].doc);
        assert!(
            to.version().includes(from.version()),
            "the replica is still behind after a sync"
        );
    }

    /// Merges a delta. It must be rejected if the replica lacks earlier changes that it depends on, and accepted
    /// otherwise. If the replica has garbage-collected tombstones that the delta needs, returns their IDs.
    fn merge(
        &mut self,
        to: usize,
        delta: &Delta,
        living: &OpSet,
        name: &str,
    ) -> Option<Vec<driftwood_crdt::Dot>> {
        let replica = self.name(to);
        let peer = &mut self.peers[to];
        let version = peer.doc.version().clone();
        let is_new = !version.includes(delta.to());
        let is_gap = is_new && !version.includes(delta.from());
        let lot = version.digest();
        // Run the expensive checks on only a sample of merges: cloning the document costs as much as the rest of the step.
        let care = self.care == Care::Full;
        let refused = is_gap || !is_new || self.reclaimed;
        let saved = (refused && (care || lot % 8 == 1)).then(|| peer.doc.save());
        let before =
            (is_new && !is_gap && (care || lot.is_multiple_of(8))).then(|| peer.doc.clone());
        let result = peer.doc.merge(delta);
        if let Some(before) = &before {
            check_encoded(before.clone(), delta, &result, &peer.doc);
        }
        if let Some(told) = &mut self.told {
            let result = result.as_ref().map(drop).map_err(ToString::to_string);
            writeln!(told, "  {replica:?} merges {name}: {result:?}")
                .expect("writing to a String cannot fail");
        }
        let mut missing = None;
        match result {
            Ok(changes) => {
                assert!(!is_gap, "took a delta over a gap: {}", span(delta));
                if let Some(before) = before {
                    let places = 1..self.history.names.len();
                    let paths: Vec<_> = places.map(|p| path_of(&self.history, p)).collect();
                    changes::check(&before, &peer.doc, &changes, &paths);
                }
            }
            Err(MergeError::Gap { .. }) => assert!(is_gap, "saw a gap where there is none"),
            Err(MergeError::MissingAnchors { anchors }) => {
                assert!(
                    self.reclaimed,
                    "anchors {anchors:?} are missing although no tombstone was dropped"
                );
                missing = Some(anchors);
            }
            Err(error) => panic!("a valid delta was rejected: {error}"),
        }
        if let Some(saved) = saved.filter(|_| is_gap || !is_new || missing.is_some()) {
            assert!(
                saved == peer.doc.save(),
                "a rejected or known delta changed the document"
            );
        }
        if is_new && !is_gap && missing.is_none() {
            peer.canonical = None;
            peer.heard();
            self.learn(to, delta, living);
        }
        missing
    }

    /// Merges a delta into the model.
    fn learn(&mut self, to: usize, delta: &Delta, living: &OpSet) {
        let model = &mut self.peers[to].model;
        let history = &self.history;
        let is_in = |op: &OpId, version: &VersionVector| {
            let model::Dot { replica, seq } = history.ops[*op].dot;
            seq <= version.get(ReplicaId::new(replica))
        };
        let new: Vec<OpId> = (0..history.ops.len())
            .filter(|op| !model.known.contains(*op) && is_in(op, delta.to()))
            .collect();
        for &op in &new {
            model.learn(history, op);
        }
        for &op in &new {
            let whole = model.known.includes(&history.ops[op].seen);
            assert!(
                whole,
                "took {:?} without what it had seen",
                dot_of(history, op)
            );
        }
        // A reloaded replica can receive its own earlier operations. Its clock then advances to the latest of them that
        // is still live at the sender.
        let told = living.iter();
        let told = told.filter(|op| is_in(op, delta.to()) && !is_in(op, delta.from()));
        model.stamp = model.stamp.max(history.last_stamp(told, model.id));
    }
}

/// Checks that `merge_encoded` has the same result as `merge`.
fn check_encoded(mut copy: Doc, delta: &Delta, result: &Result<Changes, MergeError>, after: &Doc) {
    match (copy.merge_encoded(&delta.encode()), result) {
        (Ok(changes), Ok(expected)) => assert!(
            changes == *expected,
            "merging the encoded delta gave different change events"
        ),
        (Err(ImportError::Merge(error)), Err(expected)) => assert_eq!(error, *expected),
        (other, _) => panic!("unexpected merge result: {other:?}"),
    }
    assert!(
        copy.save() == after.save(),
        "merging the encoded delta gave a different state"
    );
}
