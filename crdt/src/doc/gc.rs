//! Garbage collection of tombstones.
//!
//! A tombstone is needed only while a live element descends from it, or a mark or cursor is
//! anchored to it. A replica may drop any other tombstone without coordination, because a peer that
//! references it can supply it again. The grace period makes such requests rare.

use super::cursor::Cursor;
use super::{Doc, snapshot};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::limits::SEQ_MAX;
use crate::model::{Dot, DotRun, DotSet, MergeError, ReplicaId};
use crate::replica::Delta;

/// Unreferenced tombstones with the time they were first found, oldest first.
#[derive(Clone, Default, Debug)]
pub(crate) struct GcQueue {
    since_ms: Vec<(u64, DotSet)>,
}

impl GcQueue {
    /// Updates the queue with the currently unreferenced tombstones. Returns those that have waited for `grace_ms`.
    fn note(&mut self, unneeded: &DotSet, now_ms: u64, grace_ms: u64) -> DotSet {
        let mut known = DotSet::new();
        for (_, dots) in &mut self.since_ms {
            *dots = dots.intersection(unneeded);
            known.extend(dots);
        }
        self.since_ms.push((now_ms, unneeded.difference(&known)));
        self.since_ms.retain(|(_, dots)| !dots.is_empty());
        let old = self.since_ms.iter();
        let old = old.filter(|(since, _)| since.saturating_add(grace_ms) <= now_ms);
        old.fold(DotSet::new(), |mut all, (_, dots)| {
            all.extend(dots);
            all
        })
    }

    fn forget(&mut self, dropped: &DotSet) {
        for (_, dots) in &mut self.since_ms {
            *dots = dots.difference(dropped);
        }
        self.since_ms.retain(|(_, dots)| !dots.is_empty());
    }
}

impl Doc {
    /// Drops the tombstones of texts, lists and trees that have been unreferenced for `grace_ms`,
    /// and returns their number. Content and version do not change. O(document).
    ///
    /// Live descendants, marks and the cursors in `held` count as references. Include
    /// [`UndoManager::gc_roots`](crate::UndoManager::gc_roots) in `held`.
    ///
    /// An offline replica may still reference a dropped tombstone. Its delta then fails with
    /// [`MergeError::MissingAnchors`], and it must answer with [`Self::delta_with_anchors`]. A
    /// grace period of a week makes this rare. Keep it well above an hour, because an online replica
    /// anchors retyped text to tombstones of up to that age.
    ///
    /// Call this periodically, for example daily. The period starts when a call first finds a
    /// tombstone unreferenced. It restarts after a load unless you call
    /// [`Self::set_tombstone_ages`].
    pub fn collect_garbage(&mut self, now_ms: u64, grace_ms: u64, held: &[Cursor]) -> u64 {
        let pins: DotSet = held.iter().filter_map(Cursor::dot).collect();
        let unneeded = self.unneeded(&pins);
        let old = self.waiting.note(&unneeded, now_ms, grace_ms);
        if old.is_empty() {
            return 0;
        }
        // Tombstones that are still in their grace period are kept, so their ancestors in the Fugue tree must be kept too.
        let mut pins = pins;
        pins.extend(&unneeded.difference(&old));
        let dropped = self.unneeded(&pins);
        self.inner.store_mut().drop_elements(&dropped);
        self.waiting.forget(&dropped);
        dropped.len()
    }

    /// Encodes when [`Self::collect_garbage`] first found each tombstone unreferenced. The result is empty if
    /// none is waiting.
    ///
    /// Store it next to the saved document to let the grace period span restarts. It holds IDs and times, no content.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// doc.edit(0).text("t").insert(0, "abc")?;
    /// doc.edit(0).text("t").delete(1..3)?;
    /// assert_eq!(doc.collect_garbage(0, 1_000, &[]), 0);
    ///
    /// let mut loaded = Doc::load(ReplicaId::new(1), &doc.save())?;
    /// loaded.set_tombstone_ages(&doc.tombstone_ages())?;
    /// assert_eq!(loaded.collect_garbage(1_000, 1_000, &[]), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn tombstone_ages(&self) -> Vec<u8> {
        let mut out = Writer::new();
        for (since_ms, dots) in &self.waiting.since_ms {
            out.varint(*since_ms);
            out.varint(dots.run_count() as u64);
            let mut end: Option<Dot> = None;
            for DotRun { start, len } in dots.runs() {
                // Write the distance from the previous run. Runs of one replica are never adjacent, so a distance
                // of zero is free to signal that a new replica ID follows.
                if let Some(end) = end.filter(|end| end.replica == start.replica) {
                    out.varint(start.seq - end.seq);
                } else {
                    out.varint(0);
                    out.u64_le(start.replica.get());
                    out.varint(start.seq);
                }
                out.varint(len);
                end = Some(start.plus(len));
            }
        }
        out.into_vec()
    }

    /// Restores the result of [`Self::tombstone_ages`]. Stale ages are harmless, because
    /// [`Self::collect_garbage`] checks again that each tombstone is unreferenced.
    ///
    /// # Errors
    /// If the bytes are malformed. The document is then unchanged.
    pub fn set_tombstone_ages(&mut self, ages: &[u8]) -> Result<(), DecodeError> {
        let mut input = Reader::new(ages);
        let mut waiting = GcQueue::default();
        while input.remaining() > 0 {
            let (since_ms, mut dots) = (input.varint()?, DotSet::new());
            let mut end = Dot::new(ReplicaId::new(0), 0);
            for _ in 0..input.varint()? {
                let start = match input.varint()? {
                    0 => Dot::new(ReplicaId::new(input.u64_le()?), input.seq()?),
                    gap => end.plus(gap.min(SEQ_MAX)),
                };
                let len = input.seq()?;
                if start <= end || start.seq + len - 1 > SEQ_MAX {
                    return Err(input.error("invalid run"));
                }
                dots.insert_run(DotRun { start, len });
                end = start.plus(len);
            }
            waiting.since_ms.push((since_ms, dots));
        }
        self.waiting = waiting;
        Ok(())
    }

    /// Restores the garbage-collected tombstones that an already merged delta contains, and returns whether any was
    /// missing. This reverses [`Self::collect_garbage`]. Content and version do not change.
    ///
    /// [`Self::merge`] restores only the tombstones that the delta itself references. A store with several writers
    /// needs the others too, because a writer's next delta may reference any tombstone that the writer holds.
    ///
    /// # Errors
    /// [`MergeError::Gap`] if the delta has not been merged. [`MergeError::MissingAnchors`] if its elements
    /// descend from collected elements that it does not contain. Other containers are still restored in that
    /// case.
    pub fn restore_tombstones(&mut self, delta: &Delta) -> Result<bool, MergeError> {
        let have = self.version().clone();
        if !have.includes(&delta.to) || !have.includes(&delta.from) {
            return Err(MergeError::Gap { have });
        }
        self.inner
            .store_mut()
            .restore_tombstones(&delta.items, &have)
    }

    /// Returns the tombstones that neither live content nor `pins` depend on.
    pub(super) fn unneeded(&self, pins: &DotSet) -> DotSet {
        let whole = self.whole();
        let all = whole.items.element_dots();
        all.difference(&snapshot::prune(whole, pins).items.element_dots())
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::ReplicaId;
    use crate::testing::test;

    #[test]
    fn repeated_gc_does_not_grow_the_tombstone_queue() {
        let mut doc = Doc::new(ReplicaId::new(1));
        doc.edit(0)
            .text("t")
            .insert(0, "abc")
            .expect("offset 0 is in bounds");
        doc.edit(0)
            .text("t")
            .delete(2..3)
            .expect("the range is in bounds");
        (0..100).for_each(|now| assert_eq!(doc.collect_garbage(now, 100, &[]), 0));
        assert_eq!(doc.waiting.since_ms.len(), 1);
        assert_eq!(doc.collect_garbage(100, 100, &[]), 1);
        assert!(doc.waiting.since_ms.is_empty());
    }
}
