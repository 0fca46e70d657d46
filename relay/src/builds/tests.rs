use std::sync::atomic::{AtomicUsize, Ordering};

use driftwood_crdt::{Doc, ReplicaId, Value};
use driftwood_store::MemoryStore;
use driftwood_sync::PurgeId;

use super::set_aside::Place;
use super::*;

const MIB: u64 = 1 << 20;

fn builds(memory: u64, place: Place) -> Builds {
    Builds::new(memory, memory / 16 * 3, SetAside::open(place))
}

/// Returns a store with one document of `frames` zero-filled binary values. Each adds half a megabyte to the decoded size.
fn store(frames: usize) -> anyhow::Result<(MemoryStore, DocumentName)> {
    let (store, name) = (MemoryStore::new(), DocumentName::new("frames")?);
    let mut doc = Doc::new(ReplicaId::new(1));
    for frame in 0..frames {
        let mut edit = doc.edit(0);
        edit.map("m")
            .set(&frame.to_string(), Value::Bytes(vec![0; 250_000]))?;
        let delta = edit.commit();
        store.append(&name, &delta.encode(), delta.to())?;
    }
    Ok((store, name))
}

#[test]
fn concurrent_merges_stay_within_the_memory_budget() -> anyhow::Result<()> {
    let (store, name) = store(8)?;
    let builds = builds(80 * MIB, Place::Memory);
    let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let build = builds.load(&store, &name, Needs::default());
                let build = build.expect("one build fits");
                most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                assert!((7 * MIB..9 * MIB).contains(&build.reservation.bytes()));
                store.merged(&name).expect("the log is valid");
                running.fetch_sub(1, Ordering::SeqCst);
            });
        }
    });
    assert!(most.into_inner() <= 2);
    assert_eq!(builds.reserved(), 0);
    Ok(())
}

#[test]
fn a_large_build_runs_alone_in_its_turn_while_small_builds_pass_it() -> anyhow::Result<()> {
    let ((large, name), (small, _)) = (store(40)?, store(1)?);
    let builds = builds(80 * MIB, Place::Memory);
    let load = |store: &MemoryStore| builds.load(store, &name, Needs::default());
    let earlier = builds.reserve(5 * MIB);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| load(&large));
        // Once the large build waits, later ones cannot take the memory that it waits for.
        while builds.lanes.try_reserve(5 * MIB).is_some() {
            std::thread::yield_now();
        }
        load(&small)?;
        assert!(!waiting.is_finished());
        drop(earlier);
        let running = waiting.join().expect("no panic")?;
        assert!(running.reservation.bytes() > builds.memory() / 4);
        assert!(builds.lanes.try_reserve(5 * MIB).is_none());
        load(&small).map(drop)
    })?;
    assert_eq!(builds.reserved(), 0);
    Ok(())
}

#[test]
fn overwritten_content_does_not_make_a_log_too_large() -> anyhow::Result<()> {
    let (store, name) = (MemoryStore::new(), DocumentName::new("frames")?);
    let mut doc = Doc::new(ReplicaId::new(1));
    for frame in 0..60 {
        let mut edit = doc.edit(0);
        edit.map("m").set("k", Value::Bytes(vec![frame; 250_000]))?;
        let delta = edit.commit();
        store.append(&name, &delta.encode(), delta.to())?;
    }
    let builds = builds(16 * MIB, Place::Memory);
    let size = builds.load(&store, &name, Needs::default())?.size;
    assert!(size.log > builds.memory() && size.merged <= builds.merged_max());
    builds.checkpoint(&store, &name, || store.compact(&name))?;
    assert!(builds.decoded_size(&store, &name)? < MIB);
    Ok(())
}

#[test]
fn oversized_document_is_not_checkpointed_until_the_memory_budget_grows() -> anyhow::Result<()> {
    let (store, name) = store(8)?;
    let folder = tempfile::tempdir()?;
    let start = |memory| builds(memory, Place::Folder(folder.path().to_owned()));
    let checkpoint = |it: &Builds| it.maintain(&store, &name, None, |_| store.compact(&name));

    assert!(matches!(
        checkpoint(&start(10 * MIB)),
        Err(BuildError::TooLarge(_))
    ));
    let restarted = start(10 * MIB);
    assert!(matches!(checkpoint(&restarted), Err(BuildError::SetAside)));
    assert_eq!(restarted.set_aside.count(), 1);

    let larger = start(20 * MIB);
    checkpoint(&larger)?;
    assert_eq!((larger.set_aside.count(), store.load(&name)?.len()), (0, 1));
    assert_eq!(std::fs::read_dir(folder.path())?.count(), 0);
    Ok(())
}

#[test]
fn an_interrupted_merge_is_retried_once() -> anyhow::Result<()> {
    let (store, name) = store(2)?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("set-aside.json");
    let start = |memory| builds(memory, Place::Folder(folder.path().to_owned()));
    // Simulates a crash during a merge by restoring the merge's in-progress record, dated `since_ms`.
    let die_in_merge = |since_ms: Option<u64>| -> anyhow::Result<()> {
        let during =
            start(20 * MIB).maintain(&store, &name, None, |_| Ok(std::fs::read(&file)?))?;
        Ok(write_record(&file, &name, &during, since_ms)?)
    };
    let is_blocked = |memory| {
        let builds = start(memory);
        builds.set_aside.contains(&name, builds.budget())
    };

    die_in_merge(None)?;
    assert!(is_blocked(20 * MIB) && start(20 * MIB).set_aside.count() == 1);
    assert!(
        start(20 * MIB)
            .load(&store, &name, Needs::default())
            .is_ok(),
        "it stays readable"
    );

    write_record(&file, &name, &std::fs::read(&file)?, Some(0))?;
    die_in_merge(Some(0))?;
    assert!(is_blocked(20 * MIB), "a second interruption never expires");
    assert!(!is_blocked(19 * MIB), "another setting retries it");

    start(20 * MIB).set_aside.forget(&[PurgeId::of(&name)]);
    assert!(!is_blocked(20 * MIB));
    Ok(())
}

fn write_record(
    file: &std::path::Path,
    name: &DocumentName,
    content: &[u8],
    since_ms: Option<u64>,
) -> std::io::Result<()> {
    let mut content: serde_json::Value = serde_json::from_slice(content)?;
    if let Some(since_ms) = since_ms {
        content["documents"][PurgeId::of(name).to_string()]["since_ms"] = since_ms.into();
    }
    std::fs::write(file, content.to_string())
}

/// Keeps the store's document, as a request does.
fn keep(builds: &Builds, store: &MemoryStore, name: &DocumentName) -> anyhow::Result<()> {
    let decoded_bytes = builds.decoded_size(store, name)?;
    let doc = store.merged(name)?;
    builds.keep(name, kept::Merged { doc, decoded_bytes }, builds.reserve(0));
    Ok(())
}

#[test]
fn a_kept_document_follows_the_store_and_yields_to_erasures() -> anyhow::Result<()> {
    let ((store, name), builds) = (store(2)?, builds(80 * MIB, Place::Memory));
    let resumed = || {
        anyhow::Ok(
            builds
                .resume(&store, &name, &|_| 0)?
                .map(|it| it.0.doc.to_value()),
        )
    };
    let mut other = store.merged(&name)?;
    drop(other.set_replica(ReplicaId::new(2)));
    let mut write = |change: &dyn Fn(&mut driftwood_crdt::Edit<'_>)| {
        let mut edit = other.edit(1);
        change(&mut edit);
        let delta = edit.commit();
        store.append(&name, &delta.encode(), delta.to())
    };

    keep(&builds, &store, &name)?;
    write(&|edit| edit.text("t").insert(0, "secret").unwrap())?;
    assert_eq!(resumed()?, Some(store.merged(&name)?.to_value()));
    assert_eq!(resumed()?, None, "its user has not put it back");

    keep(&builds, &store, &name)?;
    write(&|edit| edit.text("t").erase(0..6).unwrap())?;
    assert_eq!(resumed()?, None);
    assert_eq!(builds.reserved(), 0);
    Ok(())
}

#[test]
fn the_largest_document_is_kept_until_a_build_needs_its_memory() -> anyhow::Result<()> {
    let ((large, name), (other, _)) = (store(30)?, store(4)?);
    let builds = builds(80 * MIB, Place::Memory);
    assert!(builds.decoded_size(&large, &name)? > builds.decoded_max() / 10 * 9);
    let is_kept = || {
        let resumed = builds.resume(&large, &name, &|_| 0)?;
        let put_back = |(merged, reservation)| builds.keep(&name, merged, reservation);
        anyhow::Ok(resumed.map(put_back).is_some())
    };

    keep(&builds, &large, &name)?;
    assert!(is_kept()?);
    drop(builds.load(&other, &name, Needs::default())?);
    builds.checkpoint(&other, &name, || other.compact(&name))?;
    assert!(is_kept()?, "these builds reserve much, but need little");

    let running = builds.reserve(25 * MIB);
    assert!(builds.kept.take(&name, kept::State::Present).is_none());
    drop(running);
    assert_eq!(builds.reserved(), 0);
    Ok(())
}

#[test]
fn several_kept_documents_borrow_only_the_share_of_builds() -> anyhow::Result<()> {
    let ((store, name), builds) = (store(8)?, builds(80 * MIB, Place::Memory));
    let decoded_bytes = builds.decoded_size(&store, &name)?;
    let names = ["a", "b", "c", "d", "e"].map(|it| DocumentName::new(it).expect("a name"));
    for key in &names {
        let doc = store.merged(&name)?;
        builds.keep(key, kept::Merged { doc, decoded_bytes }, builds.reserve(0));
    }
    let kept = names.map(|it| builds.kept.take(&it, kept::State::Present).is_some());
    assert_eq!(kept, [false, false, true, true, true]);
    Ok(())
}
