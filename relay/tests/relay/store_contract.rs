//! The `Store` contract, checked on every backend.

use std::path::Path;
use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_store::{
    CHECKPOINT_RECORDS, LogStore, MemoryStore, Owner, RedbStore, Store, StoreError, StoreOptions,
    TAIL_RECORDS,
};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::support::{Author, name, noise};

/// A function that opens an on-disk store.
pub(crate) type Open = fn(&Path, &StoreOptions) -> Result<Box<dyn Store>, StoreError>;

/// The on-disk backends, by name.
pub(crate) const ON_DISK: [(&str, Open); 2] = [
    ("log", |path, options| {
        Ok(Box::new(LogStore::open_with(path, options)?))
    }),
    ("redb", |path, options| {
        Ok(Box::new(RedbStore::open_with(path, options)?))
    }),
];

/// Runs a check on an empty store of each kind.
pub(crate) fn on_each(check: impl Fn(&dyn Store)) {
    check(&MemoryStore::new());
    for (kind, open) in ON_DISK {
        println!("{kind}");
        let folder = TempDir::new().expect("temporary folder");
        let store = open(folder.path(), &StoreOptions::default());
        check(&*store.expect("a store"));
    }
}

pub(crate) fn append(store: &dyn Store, document: &str, delta: &Delta) {
    store
        .append(&name(document), &delta.encode(), delta.to())
        .expect("appended");
}

/// Rebuilds a document from its stored deltas.
pub(crate) fn replay(store: &dyn Store, document: &str) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(u64::MAX));
    for delta in store.load(&name(document)).expect("loaded") {
        doc.merge(&Delta::decode(&delta).expect("intact"))
            .expect("no gap");
    }
    doc
}

#[test]
fn deltas_load_in_append_order() {
    on_each(|store| {
        let mut author = Author::new(1);
        let deltas: Vec<Delta> = (0..200).map(|at| author.write(&format!("{at} "))).collect();
        for delta in &deltas {
            append(store, "trip", delta);
        }
        store.flush().expect("flushed");
        let loaded = store.load(&name("trip")).expect("loaded");
        let wanted: Vec<Arc<[u8]>> = deltas.iter().map(|delta| delta.encode().into()).collect();
        assert_eq!(loaded, wanted);
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
    });
}

#[test]
fn single_lookups_and_paginated_listings_match_the_full_listing() {
    on_each(|store| {
        for (replica, document) in [(1, "b"), (2, "a/1"), (3, "a"), (4, "c")] {
            append(store, document, &Author::new(replica).write("x"));
        }
        let all = store.documents().expect("read");
        let names = |from, max| store.names(from, max).expect("read");
        assert_eq!(names("", 9), ["a", "a/1", "b", "c"].map(name));
        assert_eq!(names("a/", 2), ["a/1", "b"].map(name));
        assert_eq!(names("d", 2), []);
        for stored in all {
            let one = store.document(&stored.name).expect("read");
            assert_eq!(one, Some(stored));
        }
        assert_eq!(store.document(&name("d")).expect("read"), None);
    });
}

#[test]
fn a_replica_id_stays_bound_to_the_first_user_who_claims_it() {
    on_each(|store| {
        let ids = [("trip", 7, "ada"), ("trip", 8, "bob"), ("work", 7, "bob")];
        for (document, replica, principal) in ids {
            let replica = ReplicaId::new(replica);
            store
                .bind(&name(document), replica, principal)
                .expect("bound");
            store
                .bind(&name(document), replica, "eve")
                .expect("no change");
        }
        let owners = ids.map(|(document, replica, principal)| Owner {
            document: name(document),
            replica: ReplicaId::new(replica),
            principal: principal.into(),
        });
        assert_eq!(store.owners().expect("read"), owners);
        append(store, "trip", &Author::new(7).write("x"));
        assert_eq!(replay(store, "trip").text("body").to_string(), "x");
    });
}

#[test]
fn load_since_returns_only_missing_deltas() {
    on_each(|store| {
        let mut author = Author::new(1);
        let mut seen = VersionVector::new();
        for at in 0..10 {
            append(store, "trip", &author.write("x"));
            if at == 6 {
                seen = author.doc.version().clone();
            }
        }
        let missing = store.load_since(&name("trip"), &seen).expect("loaded");
        assert_eq!(missing.len(), 3);
        let all = store
            .load_since(&name("trip"), author.doc.version())
            .expect("loaded");
        assert!(all.is_empty());
    });
}

#[test]
fn load_since_returns_older_changes_that_a_later_whole_state_repeats() {
    on_each(|store| {
        let (mut first, mut second) = (Author::new(1), Author::new(2));
        let (older, own) = (first.write("a"), second.write("b"));
        let mut reader = second.doc.clone();
        second.doc.merge(&older).expect("merged");
        append(store, "trip", &older);
        append(store, "trip", &second.doc.whole());
        for delta in store.load_since(&name("trip"), own.to()).expect("loaded") {
            reader.merge_without_events(&delta).expect("merged");
        }
        assert_eq!(reader.version(), second.doc.version());
    });
}

#[test]
fn a_long_log_can_be_loaded_piece_by_piece() {
    on_each(|store| {
        let mut author = Author::new(1);
        for number in 0..50 {
            append(store, "trip", &author.write(&noise(number, 1000)));
        }
        let mut reader = Doc::new(ReplicaId::new(9));
        let mut rounds = 0;
        loop {
            let some = store
                .load_some(&name("trip"), reader.version(), 4000)
                .expect("loaded");
            if some.is_empty() {
                break;
            }
            assert!(some.len() <= 4, "{} at once", some.len());
            for delta in some {
                reader
                    .merge(&Delta::decode(&delta).expect("intact"))
                    .expect("no gap");
            }
            rounds += 1;
        }
        assert!(rounds >= 12, "{rounds}");
        assert_eq!(reader.canonical(), author.doc.canonical());
        // A load returns at least one delta even if it exceeds the byte limit. Otherwise the reader could never make
        // progress.
        let one = store
            .load_some(&name("trip"), &VersionVector::new(), 1)
            .expect("loaded");
        assert_eq!(one.len(), 1);
    });
}

#[test]
fn documents_are_listed_with_their_versions() {
    on_each(|store| {
        assert_eq!(store.documents().expect("read"), []);
        let mut versions = Vec::new();
        for (replica, document) in [(3, "c"), (1, "a"), (2, "b")] {
            let mut author = Author::new(replica);
            append(store, document, &author.write("x"));
            append(store, document, &author.write("y"));
            versions.push((document, author.doc.version().clone()));
        }
        versions.sort_by_key(|(document, _)| *document);
        let stored = store.documents().expect("read");
        let found: Vec<_> = stored
            .iter()
            .map(|stored| (stored.name.as_str(), stored.version.clone()))
            .collect();
        assert_eq!(found, versions);
        for (document, version) in versions {
            assert_eq!(store.version(&name(document)).expect("read"), Some(version));
        }
    });
}

#[test]
fn an_unknown_document_is_empty() {
    on_each(|store| {
        assert_eq!(store.version(&name("nothing")).expect("read"), None);
        assert!(store.load(&name("nothing")).expect("loaded").is_empty());
        store.checkpoint(&name("nothing")).expect("nothing to do");
        store.flush().expect("nothing to do");
        assert_eq!(store.documents().expect("read"), []);
    });
}

#[test]
fn a_multi_megabyte_delta_round_trips() {
    on_each(|store| {
        let mut author = Author::new(1);
        let large = author.write(&noise(0, 3_000_000));
        append(store, "trip", &large);
        append(store, "trip", &author.write("small"));
        let loaded = store.load(&name("trip")).expect("loaded");
        assert!(loaded.len() == 2 && *loaded[0] == large.encode());
        store.flush().expect("flushed");
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
    });
}

#[test]
fn a_checkpoint_shortens_the_log_and_preserves_the_state() {
    on_each(|store| {
        let mut author = Author::new(1);
        let mut before_tail = VersionVector::new();
        let records = CHECKPOINT_RECORDS + 1;
        for at in 0..records {
            assert!(store.due().is_empty());
            append(store, "trip", &author.write("word "));
            if at + 4 == records {
                before_tail = author.doc.version().clone();
            }
        }
        assert_eq!(store.due(), [name("trip")]);
        store.checkpoint(&name("trip")).expect("checkpointed");
        assert!(store.due().is_empty());

        let loaded = store.load(&name("trip")).expect("loaded").len() as u64;
        assert_eq!(
            loaded,
            TAIL_RECORDS + 1,
            "one small checkpoint and the newest records"
        );
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
        let missing = store
            .load_since(&name("trip"), &before_tail)
            .expect("loaded");
        assert_eq!(
            missing.len(),
            3,
            "a briefly offline client gets small deltas"
        );

        // A second checkpoint, on top of the first.
        for _ in 0..records {
            append(store, "trip", &author.write("more "));
        }
        store.checkpoint(&name("trip")).expect("checkpointed");
        assert_eq!(
            store.load(&name("trip")).expect("loaded").len() as u64,
            TAIL_RECORDS + 1
        );
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
        let version = store.version(&name("trip")).expect("read");
        assert_eq!(version.as_ref(), Some(author.doc.version()));
    });
}

#[test]
fn a_checkpoint_is_due_when_the_log_exceeds_a_byte_threshold() {
    on_each(|store| {
        let mut author = Author::new(1);
        for number in 0..200 {
            append(store, "trip", &author.write(&noise(number, 8 << 10)));
        }
        assert_eq!(store.due(), [name("trip")]);
        store.checkpoint(&name("trip")).expect("checkpointed");
        assert!(store.due().is_empty());
        append(store, "trip", &author.write("one more"));
        assert!(
            store.due().is_empty(),
            "a large tail alone needs no checkpoint"
        );
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
    });
}

#[test]
fn a_checkpoint_drops_overwritten_large_values() {
    on_each(|store| {
        let mut doc = Doc::new(ReplicaId::new(1));
        // A checkpoint normally leaves the newest records unmerged. The 400 KB records are so large that it merges them all.
        for (count, len) in [(80, 100_000), (20, 400_000)] {
            for number in 0..count {
                let mut edit = doc.edit(0);
                edit.map("m").set("k", noise(number, len)).expect("fits");
                append(store, "trip", &edit.commit());
            }
            assert_eq!(store.due(), [name("trip")]);
            store.checkpoint(&name("trip")).expect("checkpointed");
            assert!(store.due().is_empty());
            let loaded = store.load(&name("trip")).expect("loaded");
            assert!(loaded.iter().map(|delta| delta.len()).sum::<usize>() < 500_000);
            assert_eq!(replay(store, "trip").canonical(), doc.canonical());
        }
    });
}

#[test]
fn an_unmergeable_log_is_reported_as_corrupt() {
    let [mut ada, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
    let write = |doc: &mut Doc, at| {
        let mut edit = doc.edit(0);
        edit.map("m").text("t").insert(at, "ab").expect("in range");
        edit.commit()
    };
    ben.merge(&write(&mut ada, 0)).expect("no gap");
    ada.edit(0).map("m").erase("t").expect("it is there");
    // Ben edits a text that the store never received, because Ada erased it before she uploaded her state.
    let log = [ada.whole(), write(&mut ben, 2)];
    on_each(|store| {
        append(store, "trip", &log[0]);
        let merged = store.merged(&name("trip")).expect("intact");
        assert_eq!(merged.version(), ada.version());
        append(store, "trip", &log[1]);
        let merged = store.merged(&name("trip"));
        assert!(matches!(merged, Err(StoreError::Corrupt { .. })));
        if store.begins_anew() {
            append(store, "trip", &ben.whole());
            let merged = store.merged(&name("trip")).expect("intact");
            assert_eq!(merged.canonical(), ben.canonical());
        }
    });
}

#[test]
fn reads_and_writes_continue_during_checkpoints() {
    on_each(|store| {
        let mut author = Author::new(1);
        for _ in 0..300 {
            append(store, "trip", &author.write("word "));
        }
        std::thread::scope(|scope| {
            let writer = scope.spawn(move || {
                for _ in 0..300 {
                    append(store, "trip", &author.write("word "));
                    store.flush().expect("flushed");
                }
                author
            });
            let checkpoints = scope.spawn(move || {
                for _ in 0..20 {
                    store.checkpoint(&name("trip")).expect("checkpointed");
                }
            });
            for _ in 0..50 {
                let held = store.version(&name("trip")).expect("read").expect("known");
                let doc = replay(store, "trip");
                assert!(doc.version().includes(&held));
            }
            checkpoints.join().expect("no panic");
            let author = writer.join().expect("no panic");
            assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
        });
    });
}

/// An operation on a store.
#[derive(Debug, Clone)]
enum Act {
    Append {
        document: u8,
        replica: u8,
        length: u16,
    },
    Flush,
    Checkpoint(u8),
    Reopen,
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        20 => (0..3u8, 1..4u8, 1..6000u16)
            .prop_map(|(document, replica, length)| Act::Append { document, replica, length }),
        2 => Just(Act::Flush),
        2 => (0..3u8).prop_map(Act::Checkpoint),
        1 => Just(Act::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// After any sequence of operations, an on-disk store matches an in-memory model.
    #[test]
    fn random_store_operations_match_an_in_memory_model(acts in prop::collection::vec(act(), 1..300)) {
        for (kind, open) in ON_DISK {
            // Run redb on a third of the cases, because its transactions are slow.
            if kind == "redb" && acts.len() % 3 > 0 {
                continue;
            }
            let open = |path: &Path| open(path, &StoreOptions::default());
            agrees_with_memory(&acts, open).map_err(|error| {
                TestCaseError::fail(format!("{kind}: {error}"))
            })?;
        }
    }
}

fn agrees_with_memory(
    acts: &[Act],
    open: impl Fn(&Path) -> Result<Box<dyn Store>, StoreError>,
) -> Result<(), TestCaseError> {
    let folder = TempDir::new().expect("temporary folder");
    let mut store = Some(open(folder.path()).expect("a store"));
    let mut model: Vec<Author> = (0..3).map(|at| Author::new(at + 1)).collect();
    for act in acts {
        let now = store
            .as_deref()
            .expect("the store is open between operations");
        match act {
            Act::Append {
                document,
                replica,
                length,
            } => {
                let author = &mut model[usize::from(*document)];
                let early = author.doc.set_replica(ReplicaId::new(u64::from(*replica)));
                prop_assert!(early.is_empty());
                let delta = author.write(&noise(u32::from(*length), usize::from(*length)));
                append(now, &document.to_string(), &delta);
            }
            Act::Flush => {
                now.flush().expect("flushed");
                now.tidy().expect("tidied");
            }
            Act::Checkpoint(document) => {
                now.checkpoint(&name(&document.to_string()))
                    .expect("checkpointed");
            }
            Act::Reopen => {
                drop(store.take());
                store = Some(open(folder.path()).expect("a store"));
            }
        }
    }
    let now = store.as_deref().expect("open");
    for (document, author) in model.iter().enumerate() {
        let document = document.to_string();
        prop_assert_eq!(replay(now, &document).canonical(), author.doc.canonical());
        let version = now.version(&name(&document)).expect("read");
        prop_assert_eq!(&version.unwrap_or_default(), author.doc.version());
    }
    Ok(())
}
