//! Helpers that create, edit and sync documents.

use driftwood_crdt::{Delta, Doc, Edit, MergeError, ReplicaId};

pub(crate) fn doc(id: u64) -> Doc {
    Doc::new(ReplicaId::new(id))
}

/// Commits one edit and returns its delta.
pub(crate) fn write(doc: &mut Doc, now: u64, edit: impl FnOnce(&mut Edit<'_>)) -> Delta {
    let mut open = doc.edit(now);
    edit(&mut open);
    open.commit()
}

/// Syncs both ways and asserts that the documents are equal.
pub(crate) fn exchange(a: &mut Doc, b: &mut Doc) {
    b.merge(&a.delta_since(b.version())).unwrap();
    a.merge(&b.delta_since(a.version())).unwrap();
    assert_eq!(a.canonical(), b.canonical());
    assert_eq!(a.to_value(), b.to_value());
    a.assert_invariants();
}

/// Syncs `from` into `to`, and requests missing anchors if needed. Returns whether it requested any.
pub(crate) fn sync(from: &Doc, to: &mut Doc) -> bool {
    let bytes = from.delta_since(to.version()).encode();
    match to.merge(&Delta::decode(&bytes).unwrap()) {
        Ok(_) => false,
        Err(MergeError::MissingAnchors { anchors }) => {
            let answer = from.delta_with_anchors(to.version(), &anchors).encode();
            to.merge(&Delta::decode(&answer).unwrap()).unwrap();
            true
        }
        Err(error) => panic!("{error}"),
    }
}

/// Asserts that `loaded` behaves like `kept`, the document that it was saved from. Both take the same edits, and then
/// merge the concurrent edits of `other`.
pub(crate) fn assert_behaves_like_original<E>(
    loaded: &mut Doc,
    kept: &mut Doc,
    other: &mut Doc,
    edits: &[E],
    edit: impl Fn(&mut Doc, u64, &E),
) {
    for (now, next) in (4_000_000..).zip(edits) {
        for doc in [&mut *kept, &mut *loaded, &mut *other] {
            edit(doc, now, next);
        }
        // Intermediate saves must not leave stale data in the final one.
        let _ = loaded.save();
    }
    assert_eq!(loaded.canonical(), kept.canonical());
    let whole = other.whole();
    for doc in [&mut *kept, &mut *loaded] {
        doc.merge(&whole).expect("the delta has no dependencies");
        #[cfg(debug_assertions)]
        doc.assert_invariants();
    }
    assert_eq!(loaded.canonical(), kept.canonical());
    assert_eq!(loaded.save(), kept.save());
}

/// Removes what `delete` would remove, but leaves no deletion marker, like the deletions that releases before 0.2 have stored.
pub(crate) fn delete_unmarked(
    doc: &mut Doc,
    now: u64,
    delete: impl FnOnce(&mut Edit<'_>),
) -> Delta {
    let mut after = doc.clone();
    write(&mut after, now, delete);
    let dots = doc.live_dots(false).difference(&after.live_dots(false));
    write(doc, now, |edit| edit.delete_dots(&dots).unwrap())
}
