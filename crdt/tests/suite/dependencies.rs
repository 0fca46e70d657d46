//! A delta's dependencies must keep delivery causal: a replica that has a change also has everything that its author had.

use crate::docs::{doc, write};
use crate::testing::{cases, test};
use driftwood_crdt::{Delta, Doc, Dot, ImportError, MergeError, ReplicaId, VersionVector};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const REPLICAS: usize = 6;

const NOW: u64 = 1_700_000_000_000;

/// One action of a replica. Each index is reduced modulo its valid range.
#[derive(Clone, Debug)]
enum Action {
    Edit,
    Commit,
    Reload {
        has_new_id: bool,
    },
    /// Goes on under a new replica ID.
    Rename,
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
        1 => Just(Action::Rename),
        3 => (0..REPLICAS).prop_map(Action::ExportFor),
        16 => (0..12_usize).prop_map(Action::Receive),
    ]
}

/// Runs the actions, and returns whether every replica's version was causally closed after each. `alter` may change each commit.
fn stays_causal(actions: &[(usize, Action)], alter: fn(Vec<u8>) -> Vec<u8>) -> bool {
    let mut docs: Vec<Doc> = (1..=REPLICAS as u64).map(doc).collect();
    let mut sent: Vec<Vec<u8>> = Vec::new();
    let mut pasts: Vec<(Dot, VersionVector)> = Vec::new();
    for ((at, action), now) in actions.iter().zip(NOW..) {
        let (at, own) = (*at, docs[*at].replica());
        match *action {
            Action::Edit => {
                let past = docs[at].version().clone();
                pasts.push((Dot::new(own, past.get(own) + 1), past));
                // Each author has a map of its own, so only the dependencies relate the changes of two authors.
                docs[at]
                    .edit(now)
                    .map(&own.to_string())
                    .set(&now.to_string(), 1)
                    .unwrap();
            }
            Action::Rename => sent.push(docs[at].set_replica(ReplicaId::new(now)).encode()),
            Action::Commit if docs[at].has_uncommitted() => {
                sent.push(alter(docs[at].edit(now).commit_encoded()));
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
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..cases(512) })]

    #[test]
    fn delivery_in_any_order_stays_causal(actions in prop::collection::vec((0..REPLICAS, action()), 240)) {
        prop_assert!(stays_causal(&actions, |it| it));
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
    assert!(stays_causal(&actions, |it| it));
    assert!(!stays_causal(&actions, |bytes| {
        let mut delta = Delta::decode(&bytes).unwrap();
        delta.set_dependencies(&VersionVector::new());
        delta.encode()
    }));
}

/// Returns a document to which each of 50 writers has added a change after merging the earlier ones. `send` carries each change.
fn written_in_turn(send: fn(&mut Doc, &VersionVector) -> Vec<u8>) -> Doc {
    let mut all = doc(1_000);
    for id in 1..=50 {
        let mut writer = Doc::load(ReplicaId::new(id), &all.save()).unwrap();
        writer.edit(NOW).text("t").insert(0, "x").unwrap();
        all.merge_encoded(&send(&mut writer, all.version()))
            .unwrap();
    }
    all
}

#[test]
fn first_commit_names_only_the_frontier() {
    let senders: [fn(&mut Doc, &VersionVector) -> Vec<u8>; 3] = [
        |writer, _| writer.edit(NOW).commit_encoded(),
        |writer, since| writer.encode_since(since),
        |writer, _| {
            writer.edit(NOW).map("m").set("k", 1).unwrap();
            writer.edit(NOW).commit_encoded()
        },
    ];
    for send in senders {
        let all = written_in_turn(send);
        let mut copies = [
            Doc::load(ReplicaId::new(51), &all.save()).unwrap(),
            doc(52),
            all.clone(),
        ];
        copies[1]
            .merge_encoded(&all.encode_since(&VersionVector::new()))
            .unwrap();
        copies[2].set_replica(ReplicaId::new(53));
        for mut copy in copies {
            let first = write(&mut copy, NOW, |e| e.map("other").set("k", 1).unwrap());
            let named: Vec<u64> = first.from().iter().map(|it| it.0.get()).collect();
            assert_eq!(named, [50]);
        }
    }
}

#[test]
fn concurrent_changes_stay_in_the_frontier() {
    let mut all = written_in_turn(|writer, _| writer.edit(NOW).commit_encoded());
    let saved = all.save();
    for id in [60, 61] {
        let mut writer = Doc::load(ReplicaId::new(id), &saved).unwrap();
        all.merge(&write(&mut writer, NOW, |e| {
            e.map("m").set("k", 1).unwrap();
        }))
        .unwrap();
    }
    let mut next = Doc::load(ReplicaId::new(62), &all.save()).unwrap();
    let first = write(&mut next, NOW, |e| e.map("other").set("k", 1).unwrap());
    let named: Vec<u64> = first.from().iter().map(|it| it.0.get()).collect();
    assert_eq!(named, [60, 61]);
}

#[test]
fn heads_survive_a_transport_that_takes_the_dependencies_out() {
    let mut all = written_in_turn(|writer, _| writer.edit(NOW).commit_encoded());
    let earlier = all.version().iter().take(10).collect();
    let commit = write(&mut all, NOW, |e| e.map("m").set("k", 1).unwrap());
    for delta in [commit, all.delta_since(&earlier)] {
        assert!(delta.has_heads());
        let mut reduced = delta.clone();
        reduced.swap_dependencies(&VersionVector::new());
        let mut restored = Delta::decode(&reduced.encode()).unwrap();
        restored.swap_dependencies(delta.from());
        assert_eq!(restored.encode(), delta.encode());
    }
}
