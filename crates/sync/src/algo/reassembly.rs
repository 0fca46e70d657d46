//! Reassembly of deltas that arrive in parts.
//!
//! Memory is allocated for received bytes, never for the announced total. An interrupted transfer is
//! kept for resumption, and is evicted first when memory is short. A link carries one transfer per
//! document.

use driftwood_crdt::ordered::BTreeMap;

use crate::base::hash::fnv1a;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::limits::Limits;
use crate::base::time::Time;

/// Above this many incomplete transfers in total, a link may start only a few more, because handling a received
/// part scans all transfers.
const PARTIALS_MAX: usize = 2_048;
/// The number of barely started transfers (less than one full part received) that a link may always have.
const BEGUN_MIN: usize = 2;

/// Identifies a transfer by its document, hash and length.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransferId {
    pub(crate) document: DocumentName,
    pub(crate) hash: u64,
    pub(crate) total: u64,
}

/// The result of receiving a part.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Assembled {
    /// The delta is incomplete. Request the bytes after the first `held`.
    Continue { held: u64 },
    /// The delta is complete.
    Whole(Vec<u8>),
    /// The delta is complete, but its hash is wrong.
    Damaged,
    /// Memory is short, or another link is sending the same delta. Request it again later.
    Wait,
    /// The part belongs to a transfer that was dropped.
    Stray,
}

/// All incomplete incoming deltas.
#[derive(Debug, Default)]
pub(crate) struct Reassembly {
    partials: BTreeMap<TransferId, Partial>,
    /// The senders whose parts were left unanswered, and who must be asked to resume later.
    waiting: Vec<(LinkId, DocumentKey)>,
}

#[derive(Debug)]
struct Partial {
    bytes: Vec<u8>,
    /// The link on which the delta is arriving; `None` after that link closed.
    link: Option<LinkId>,
    /// When the sender's link last delivered a part of this or any other transfer.
    touched: Time,
}

impl Reassembly {
    /// Adds a received byte range, which must lie within the delta's total length. Links between relays are exempt
    /// from the global memory limit.
    pub(crate) fn take(
        &mut self,
        subject: &TransferId,
        (link, is_mesh): (LinkId, bool),
        (offset, bytes): (u64, &[u8]),
        now: Time,
        limits: &Limits,
    ) -> Assembled {
        if offset > 0 && !self.partials.contains_key(subject) {
            return Assembled::Stray;
        }
        if offset == 0
            && self
                .partials
                .get(subject)
                .is_none_or(|it| it.link != Some(link))
        {
            self.orphan(link, &subject.document);
        }
        let fresh = || Partial {
            bytes: Vec::new(),
            link: Some(link),
            touched: now,
        };
        let partial = self.partials.entry(subject.clone()).or_insert_with(fresh);
        if partial.link.is_some_and(|other| other != link) {
            return Assembled::Wait;
        }
        let was_orphan = partial.link.replace(link).is_none();
        let held = partial.bytes.len() as u64;
        if offset > held {
            return Assembled::Stray;
        }
        let known = (held - offset).min(bytes.len() as u64) as usize;
        partial.bytes.extend_from_slice(&bytes[known..]);
        let held = partial.bytes.len() as u64;
        if known < bytes.len() || was_orphan {
            // A sender interleaves its transfers, so progress on one resets the idle timeout of all transfers on
            // the link.
            let own = self
                .partials
                .values_mut()
                .filter(|it| it.link == Some(link));
            own.for_each(|partial| partial.touched = now);
        }
        if held < subject.total {
            if self.make_room(subject, (link, is_mesh), limits) {
                return Assembled::Continue { held };
            }
            self.partials.remove(subject);
            return Assembled::Wait;
        }
        let partial = self
            .partials
            .remove(subject)
            .expect("the transfer was inserted above");
        if fnv1a(&partial.bytes) == subject.hash {
            Assembled::Whole(partial.bytes)
        } else {
            Assembled::Damaged
        }
    }

    /// Evicts interrupted transfers if necessary, and returns whether this transfer then fits the memory and count
    /// limits.
    fn make_room(
        &mut self,
        subject: &TransferId,
        (link, is_mesh): (LinkId, bool),
        limits: &Limits,
    ) -> bool {
        if self.bytes(limits, |partial| partial.link == Some(link)) > limits.delta_bytes {
            return false;
        }
        if !self.fits(subject, None, limits) {
            self.partials
                .retain(|known, partial| known == subject || partial.link.is_some());
        }
        is_mesh || self.fits(subject, Some(link), limits)
    }

    /// Whether the transfer fits the limits on the memory and the number of all transfers. A link may exceed the limit
    /// on the number with up to `BEGUN_MIN` barely started transfers.
    fn fits(&self, subject: &TransferId, link: Option<LinkId>, limits: &Limits) -> bool {
        let is_small = |partial: &Partial| partial.bytes.len() < limits.part_bytes;
        let is_one_of_few = || {
            let own = self.partials.values().filter(|it| it.link == link);
            link.is_some() && own.filter(|it| is_small(it)).count() <= BEGUN_MIN
        };
        let is_counted = self.partials.get(subject).is_some_and(is_small);
        (self.partials.len() <= PARTIALS_MAX || !is_counted || is_one_of_few())
            && self.bytes(limits, |_| true) <= limits.assembly_bytes
    }

    /// The buffered bytes of the transfers that `counts` selects. One delta longer than `Limits::delta_bytes` is
    /// left out, because otherwise it could never finish within the memory limit.
    fn bytes(&self, limits: &Limits, counts: impl Fn(&Partial) -> bool) -> usize {
        let (mut sum, mut exempt) = (0, 0);
        for (subject, partial) in self.partials.iter().filter(|(_, partial)| counts(partial)) {
            sum += partial.bytes.len();
            if subject.total > limits.delta_bytes as u64 {
                exempt = partial.bytes.len().max(exempt);
            }
        }
        sum - exempt
    }

    /// The sum of the announced lengths of the running transfers for which the predicate `counts` is true.
    pub(crate) fn announced_bytes(&self, counts: impl Fn(&TransferId, LinkId) -> bool) -> u64 {
        let partials = self.partials.iter();
        let selected = partials.filter(|(id, it)| it.link.is_some_and(|link| counts(id, link)));
        selected.map(|(id, _)| id.total).sum()
    }

    /// Whether this transfer's link has closed and its received bytes are kept for resumption.
    pub(crate) fn is_interrupted(&self, subject: &TransferId) -> bool {
        self.partials
            .get(subject)
            .is_some_and(|it| it.link.is_none())
    }

    /// Remembers a sender to resume later.
    pub(crate) fn wait(&mut self, link: LinkId, key: DocumentKey) {
        if !self.waiting.contains(&(link, key)) {
            self.waiting.push((link, key));
        }
    }

    /// Returns and clears the list of senders that wait to resume a transfer.
    pub(crate) fn waiting(&mut self) -> Vec<(LinkId, DocumentKey)> {
        std::mem::take(&mut self.waiting)
    }

    /// Marks the transfer of a document on this link as interrupted, and returns whether there was such a transfer.
    pub(crate) fn lose(&mut self, link: LinkId, document: &DocumentName, key: DocumentKey) -> bool {
        self.waiting.retain(|&waiting| waiting != (link, key));
        self.orphan(link, document)
    }

    /// Lets another link resume a transfer if its current link is dead.
    pub(crate) fn release(&mut self, subject: &TransferId, is_dead: impl FnOnce(LinkId) -> bool) {
        if let Some(partial) = self.partials.get_mut(subject) {
            partial.link.take_if(|link| is_dead(*link));
        }
    }

    fn orphan(&mut self, link: LinkId, document: &DocumentName) -> bool {
        let mut lost = false;
        for (subject, partial) in &mut self.partials {
            if partial.link == Some(link) && subject.document == *document {
                partial.link = None;
                lost = true;
            }
        }
        lost
    }

    /// Drops all transfers of a document.
    pub(crate) fn forget(&mut self, document: &DocumentName) {
        self.partials
            .retain(|subject, _| subject.document != *document);
    }

    /// Drops idle transfers, and returns their links and documents.
    pub(crate) fn expire(&mut self, now: Time, limits: &Limits) -> Vec<(LinkId, DocumentName)> {
        let mut stalled = Vec::new();
        self.partials.retain(|subject, partial| {
            let is_old = now >= partial.touched + limits.assembly_time;
            if let Some(link) = partial.link.filter(|_| is_old) {
                stalled.push((link, subject.document.clone()));
            }
            !is_old
        });
        stalled
    }

    /// When the next transfer expires.
    pub(crate) fn deadline(&self, limits: &Limits) -> Option<Time> {
        let touched = self.partials.values().map(|partial| partial.touched);
        Some(touched.min()? + limits.assembly_time)
    }

    /// The received and total bytes of a document's largest transfer.
    pub(crate) fn progress(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let here = self
            .partials
            .iter()
            .filter(|(subject, _)| subject.document == *document);
        here.map(|(subject, partial)| (partial.bytes.len() as u64, subject.total))
            .max_by_key(|&(_, total)| total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    const NOW: Time = Time::from_millis(1_000);

    fn subject(bytes: &[u8]) -> TransferId {
        let document = DocumentName::new("a").expect("the document name is valid");
        TransferId {
            document,
            hash: fnv1a(bytes),
            total: bytes.len() as u64,
        }
    }

    #[test]
    fn parts_are_reassembled_and_duplicates_are_ignored() {
        let (mut assembly, limits) = (Reassembly::default(), Limits::default());
        let bytes: Vec<u8> = (0..100).collect();
        let mut take = |from: usize, to: usize| {
            let part = (from as u64, &bytes[from..to]);
            assembly.take(&subject(&bytes), (LinkId(1), false), part, NOW, &limits)
        };
        assert_eq!(take(10, 20), Assembled::Stray);
        assert_eq!(take(0, 40), Assembled::Continue { held: 40 });
        assert_eq!(take(10, 30), Assembled::Continue { held: 40 });
        assert_eq!(take(60, 80), Assembled::Stray);
        assert_eq!(take(30, 99), Assembled::Continue { held: 99 });
        assert_eq!(take(99, 100), Assembled::Whole(bytes.clone()));
        assert_eq!(take(99, 100), Assembled::Stray);
    }

    #[test]
    fn a_second_link_resumes_a_transfer_only_after_the_first_closes() {
        let (mut assembly, limits) = (Reassembly::default(), Limits::default());
        let bytes = [7; 100];
        let name = subject(&bytes).document;
        let take = |assembly: &mut Reassembly, link: u64, count: usize| {
            assembly.take(
                &subject(&bytes),
                (LinkId(link), false),
                (0, &bytes[..count]),
                NOW,
                &limits,
            )
        };
        assert_eq!(take(&mut assembly, 1, 50), Assembled::Continue { held: 50 });
        assert_eq!(take(&mut assembly, 2, 50), Assembled::Wait);
        assert!(assembly.lose(LinkId(1), &name, 1));
        assert_eq!(assembly.progress(&name), Some((50, 100)));
        let step = take(&mut assembly, 2, 10);
        assert_eq!(
            step,
            Assembled::Continue { held: 50 },
            "the first link's bytes are kept"
        );
        assembly.lose(LinkId(2), &name, 1);
        assert_eq!(assembly.deadline(&limits), Some(NOW + limits.assembly_time));
        assembly.expire(NOW + limits.assembly_time, &limits);
        assert_eq!(assembly.progress(&name), None);
    }

    #[test]
    fn memory_is_bounded_and_interrupted_transfers_are_evicted_first() {
        let limits = Limits {
            delta_bytes: 100,
            assembly_bytes: 150,
            ..Limits::default()
        };
        let mut assembly = Reassembly::default();
        let take = |assembly: &mut Reassembly, seed: u8, link: u64, count: usize| {
            let bytes = [seed; 100];
            assembly.take(
                &subject(&bytes),
                (LinkId(link), false),
                (0, &bytes[..count]),
                NOW,
                &limits,
            )
        };
        assert_eq!(
            take(&mut assembly, 1, 1, 90),
            Assembled::Continue { held: 90 }
        );
        let mut of_another = |link, count| {
            let document = DocumentName::new("b").expect("the document name is valid");
            let subject = TransferId {
                document,
                ..subject(&[2; 100])
            };
            assembly.take(&subject, link, (0, &[2; 100][..count]), NOW, &limits)
        };
        assert_eq!(
            of_another((LinkId(1), false), 20),
            Assembled::Wait,
            "the per-link limit is reached"
        );
        assert_eq!(
            of_another((LinkId(9), true), 99),
            Assembled::Continue { held: 99 },
            "a mesh link is exempt from the global limit"
        );
        assembly.forget(&DocumentName::new("b").expect("the document name is valid"));
        assert_eq!(
            take(&mut assembly, 3, 2, 80),
            Assembled::Wait,
            "the global limit is reached"
        );
        assert!(assembly.lose(LinkId(1), &subject(&[1; 100]).document, 1));
        assert_eq!(
            take(&mut assembly, 3, 2, 80),
            Assembled::Continue { held: 80 }
        );
        assert_eq!(
            take(&mut assembly, 1, 3, 10),
            Assembled::Continue { held: 10 },
            "the evicted transfer starts over"
        );
    }

    #[test]
    fn abandoned_transfers_do_not_accumulate() {
        let (mut assembly, limits) = (Reassembly::default(), Limits::default());
        for hash in 0..PARTIALS_MAX as u64 + 9 {
            let subject = TransferId {
                hash,
                ..subject(&[7; 2])
            };
            let step = assembly.take(&subject, (LinkId(1), false), (0, &[7]), NOW, &limits);
            assert_eq!(step, Assembled::Continue { held: 1 });
        }
        assert!(assembly.partials.len() < 10);
        let stalled = assembly.expire(NOW + limits.assembly_time, &limits);
        assert_eq!((stalled.len(), assembly.partials.len()), (1, 0));
    }

    #[test]
    fn one_link_cannot_take_all_transfer_slots() {
        let (mut assembly, limits) = (Reassembly::default(), Limits::default());
        let mut begin = |link, number: usize| {
            let subject = TransferId {
                document: DocumentName::new(&number.to_string())
                    .expect("the document name is valid"),
                ..subject(&[7; 2])
            };
            assembly.take(&subject, (LinkId(link), false), (0, &[7]), NOW, &limits)
        };
        let taken = (0..PARTIALS_MAX + 9).filter(|&number| begin(1, number) != Assembled::Wait);
        assert_eq!(taken.count(), PARTIALS_MAX);
        assert_eq!(begin(2, 2 * PARTIALS_MAX), Assembled::Continue { held: 1 });
    }

    #[test]
    fn reassembled_delta_with_wrong_hash_is_reported_as_damaged() {
        let (mut assembly, limits) = (Reassembly::default(), Limits::default());
        let wrong = TransferId {
            hash: 1,
            ..subject(&[7; 10])
        };
        let step = assembly.take(&wrong, (LinkId(1), false), (0, &[7; 10]), NOW, &limits);
        assert_eq!(step, Assembled::Damaged);
    }
}
