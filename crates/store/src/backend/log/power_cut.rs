//! Tests the log under power loss, a full disk and exhausted file descriptors.

use super::*;
use crate::testing::fault_disk::{DurableState, FaultDisk, Loss, Op, Rng};
use crate::testing::power_cut::cut_at_every_moment;

fn open(world: &FaultDisk) -> Box<dyn Store> {
    Box::new(simulated::open(world).expect("the store opens after any power loss"))
}

#[test]
fn acknowledged_writes_survive_a_power_cut_at_any_moment() {
    let images = cut_at_every_moment(open, 420, 5);
    assert!(images > 1_000, "{images} images");
}

/// A killed process leaves its unsynced writes in the page cache. The next process reads them, and a relay acknowledges
/// every version that its store reports at start-up.
#[test]
fn records_recovered_after_a_process_crash_survive_a_power_cut() {
    let world = FaultDisk::default();
    let store = open(&world);
    let document = DocumentName::new("trip").expect("a valid name");
    let mut doc = Doc::new(ReplicaId::new(1));
    while world.names().len() < 3 {
        let mut edit = doc.edit(1);
        let text = "boots ".repeat(50);
        edit.text("body").insert(0, &text).expect("fits");
        let delta = edit.commit();
        let appended = store.append(&document, &delta.encode(), delta.to());
        appended.expect("the disk has space");
        store.flush().expect("the disk has space");
    }
    let trace = world.trace();
    for killed_after in 0..=trace.len() {
        let world = FaultDisk::default();
        for op in &trace[..killed_after] {
            match op {
                Op::Create(name, file) => assert_eq!(world.create(name), *file),
                op => world.act(op.clone()),
            }
        }
        let restarted = open(&world);
        let reported = restarted.version(&document).expect("not damaged");
        let mut durable = DurableState::default();
        world.trace().iter().for_each(|op| durable.follow(op));
        let after_cut = open(&FaultDisk::of(durable.image(Loss::All, &mut Rng(1))));
        let kept = after_cut.version(&document).expect("not damaged");
        assert_eq!(kept, reported, "killed after {killed_after} operations");
    }
}

#[test]
fn append_returns_full_after_another_process_fills_the_disk() {
    let world = FaultDisk::default();
    let store = open(&world);
    let document = DocumentName::new("trip").expect("a valid name");
    let mut doc = driftwood_crdt::Doc::new(ReplicaId::new(1));
    let mut write = || {
        let mut edit = doc.edit(1);
        edit.text("body").insert(0, "x").expect("fits");
        let delta = edit.commit();
        store.append(&document, &delta.encode(), delta.to())
    };
    write().expect("the disk has space");
    store.flush().expect("the disk has space");
    world.set_full(true);
    assert!(matches!(write(), Err(StoreError::Full)));
}

#[cfg(unix)]
#[test]
fn appends_succeed_when_file_descriptors_are_exhausted() {
    let world = FaultDisk::default();
    let store = open(&world);
    let document = DocumentName::new("trip").expect("a valid name");
    let mut doc = driftwood_crdt::Doc::new(ReplicaId::new(1));
    let mut write = |times: usize| {
        for _ in 0..times {
            let mut edit = doc.edit(1);
            edit.text("body").insert(0, "boots").expect("fits");
            let delta = edit.commit();
            let appended = store.append(&document, &delta.encode(), delta.to());
            appended.expect("the disk has space");
        }
        store.flush().expect("the disk has space");
    };
    write(100);
    let files = Disk::names(&world).expect("names").len();
    world.exhaust_descriptors(true);
    write(100);
    assert_eq!(Disk::names(&world).expect("names").len(), files);
    let nothing = VersionVector::new();
    let error = store
        .load_since(&document, &nothing)
        .expect_err("no file descriptors");
    assert!(
        error.is_out_of_descriptors() && !error.is_fatal(),
        "{error}"
    );
    world.exhaust_descriptors(false);
    write(100);
    assert!(Disk::names(&world).expect("names").len() > files);
    for store in [store, open(&world)] {
        let whole = store.load_since(&document, &nothing).expect("readable");
        assert_eq!(whole.len(), 300);
    }
}
