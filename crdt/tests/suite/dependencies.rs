//! A delta's dependencies must keep delivery causal: a replica that has a change also has everything that its author had.

use crate::docs::{doc, write};
use crate::testing::{cases, test};
use driftwood_crdt::{Delta, Doc, Dot, ImportError, MergeError, ReplicaId, VersionVector};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const REPLICAS: usize = 4;

/// One action of a replica. Each index is reduced modulo its valid range.
#[derive(Clone, Debug)]
enum Action {
    Edit,
    Commit,
    Reload {
        has_new_id: bool,
    },
    /// Exports the changes that another replica lacks.
    ExportFor(usize),
    /// Merges any delta that was sent so far, counted from the latest.
    Receive(usize),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => Just(Action::Edit),
        3 => Just(Action::Commit),
        1 => any::<bool>().prop_map(|has_new_id| Action::Reload { has_new_id }),
        1 => (0..REPLICAS).prop_map(Action::ExportFor),
        8 => (0..12_usize).prop_map(Action::Receive),
    ]
}

/// Runs the actions, and returns whether every replica's version was causally closed after each. `alter` may change each commit.
fn stays_causal(actions: &[(usize, Action)], alter: fn(&mut Delta)) -> bool {
    let mut docs: Vec<Doc> = (1..=REPLICAS as u64).map(doc).collect();
    let mut sent: Vec<Vec<u8>> = Vec::new();
    let mut pasts: Vec<(Dot, VersionVector)> = Vec::new();
    for ((at, action), now) in actions.iter().zip(100..) {
        let (at, own) = (*at, docs[*at].replica());
        match *action {
            Action::Edit => {
                let past = docs[at].version().clone();
                pasts.push((Dot::new(own, past.get(own) + 1), past));
                // Each author has a map of its own, so only the dependencies relate the changes of two authors.
                docs[at]
                    .edit(now)
                    .map(&own.to_string())
                    .set("k", 1)
                    .unwrap();
            }
            Action::Commit if docs[at].has_uncommitted() => {
                let mut delta = Delta::decode(&docs[at].edit(now).commit_encoded()).unwrap();
                alter(&mut delta);
                sent.push(delta.encode());
            }
            Action::Reload { has_new_id } => {
                let id = if has_new_id { ReplicaId::new(now) } else { own };
                docs[at] = Doc::load(id, &docs[at].save()).unwrap();
            }
            Action::ExportFor(peer) => sent.push(docs[at].encode_since(docs[peer].version())),
            Action::Receive(age) if !sent.is_empty() => {
                match docs[at].merge_without_events(&sent[sent.len() - 1 - age % sent.len()]) {
                    Ok(()) | Err(ImportError::Merge(MergeError::Gap { .. })) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            Action::Commit | Action::Receive(_) => {}
        }
        let version = docs[at].version();
        if pasts
            .iter()
            .any(|(dot, past)| version.contains(*dot) && !version.includes(past))
        {
            return false;
        }
    }
    true
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..cases(64) })]

    #[test]
    fn delivery_in_any_order_stays_causal(actions in prop::collection::vec((0..REPLICAS, action()), 120)) {
        prop_assert!(stays_causal(&actions, |_| ()));
    }
}

#[test]
fn first_commit_after_a_load_must_name_authors_whose_content_it_does_not_touch() {
    let actions = [
        (0, Action::Edit),
        (0, Action::Commit),
        (1, Action::Receive(0)),
        (1, Action::Reload { has_new_id: true }),
        (1, Action::Edit),
        (1, Action::Commit),
        (2, Action::Receive(0)),
    ];
    assert!(stays_causal(&actions, |_| ()));
    assert!(!stays_causal(&actions, |delta| delta
        .set_dependencies(&VersionVector::new())));
}

/// A receiver therefore cannot compute a causal frontier from the deltas that it merges.
#[test]
fn export_of_a_concurrent_change_has_the_same_bytes_as_a_commit_of_a_later_one() {
    let set = |doc: &mut Doc, map| write(doc, 1, |e| e.map(map).set("k", 1).unwrap());
    let first = set(&mut doc(1), "a");

    let mut informed = doc(2);
    informed.merge(&first).unwrap();
    let later = set(&mut informed, "b");

    let mut relay = doc(3);
    relay.merge(&first).unwrap();
    relay.merge(&set(&mut doc(2), "b")).unwrap();
    assert_eq!(relay.encode_since(first.to()), later.encode());
}
