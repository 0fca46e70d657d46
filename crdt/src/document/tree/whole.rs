//! What all of a document was written as, until it changes: of many who join and have nothing, only the first waits for it to
//! be compressed.

use super::Tree;
use crate::Delta;

/// What is shorter is written anew each time; nothing where everything is tested, so that small documents are remembered.
const BYTES_MIN: usize = if cfg!(debug_assertions) { 0 } else { 4_096 };

/// The bytes of a delta from nothing, and how they were asked for.
#[derive(Debug)]
pub(super) struct Whole {
    head: Delta,
    any: bool,
    bytes: Box<[u8]>,
}

impl Tree {
    /// Appends what [`Self::encode_anew`] does, from as much of the last time as still holds.
    pub(in crate::document) fn encode_again(&self, head: Delta, any: bool, out: &mut Vec<u8>) {
        let known = self.kept.whole();
        if let Some(whole) = known.filter(|whole| whole.any == any && whole.head == head) {
            out.extend_from_slice(&whole.bytes);
            return self.check_written(&head, any, out);
        }
        let start = out.len();
        if self.encode_in_batches(&head, any, out) {
            self.check_written(&head, any, out);
        } else {
            self.encode_anew(head.clone(), any, out);
        }
        if out.len() > start + BYTES_MIN {
            let bytes = out[start..].into();
            self.kept.keep_whole(Whole { head, any, bytes });
        }
    }

    /// What is remembered is what would be written, or changes were lost. Only debug builds look.
    fn check_written(&self, head: &Delta, any: bool, out: &[u8]) {
        if cfg!(debug_assertions) {
            let mut anew = Vec::new();
            self.encode_anew(head.clone(), any, &mut anew);
            assert!(out.ends_with(&anew), "written otherwise");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Doc, ReplicaId, VersionVector};
    use std::sync::Arc;

    fn numbers() -> Doc {
        let mut doc = Doc::new(ReplicaId::new(1));
        for number in 0..5_000_i64 {
            doc.edit(0).list("l").push(number * number).unwrap();
        }
        doc
    }

    #[test]
    fn it_is_written_once_and_let_go_by_an_edit() {
        let mut doc = numbers();
        let kept = |doc: &Doc| doc.inner.store().kept.whole();
        let (saved, first) = (doc.save(), kept(&doc).unwrap());
        assert_eq!(doc.save(), saved);
        assert!(Arc::ptr_eq(&first, &kept(&doc).unwrap()));
        doc.edit(0).list("l").push(1).unwrap();
        assert!(kept(&doc).is_none());
    }

    /// The version stays the same.
    #[test]
    fn what_was_reclaimed_is_not_written_again() {
        let mut doc = numbers();
        doc.edit(0).list("l").delete(4_000..5_000).unwrap();
        doc.commit_quietly();
        let before = doc.encode_since(&VersionVector::new());
        doc.reclaim(0, 0, &[]);
        assert_ne!(doc.encode_since(&VersionVector::new()), before);
    }

    /// A delta has no pages of lists.
    #[test]
    fn what_was_saved_is_not_what_is_sent() {
        let mut doc = numbers();
        doc.edit(0).list("l").delete(0..1).unwrap();
        drop(doc.save());
        let mut other = Doc::new(ReplicaId::new(2));
        other
            .merge_quietly(&doc.encode_since(&VersionVector::new()))
            .unwrap();
        assert_eq!(other.canonical(), doc.canonical());
    }
}
