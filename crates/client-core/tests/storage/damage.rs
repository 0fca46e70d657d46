//! A damaged row costs only what it holds.

use driftwood_client_core::storage::backend::{Key, Value};
use driftwood_client_core::storage::changes::{Changes, Rewrite};
use driftwood_client_core::storage::replica_pool;

use crate::support::{Disk, copy_id, put};

/// Has documents 0 to 999 in buckets, 1,000 in a later commit, and one replica ID.
fn filled() -> Disk {
    let (disk, mut changes) = (Disk::default(), Changes::default());
    let tab = disk.connect();
    for number in 0..1_000 {
        put(&mut changes, &copy_id(None, number), "first", 400);
    }
    changes.rewrite = Rewrite::Buckets;
    disk.run(tab.update(move |_| Ok(changes.clone()))).unwrap();
    let mut changes = Changes::default();
    put(&mut changes, &copy_id(None, 1_000), "later", 20);
    disk.write(&tab, &changes);
    assert!(disk.run(replica_pool::lease(&tab, None)).lock.is_some());
    disk
}

/// Flips a bit of a row, and returns the documents that a new connection then lacks.
fn lost_with(disk: &Disk, key: &Key) -> Vec<usize> {
    let mut bytes = disk.memory.borrow().rows[key].bytes().into_owned();
    *bytes.last_mut().unwrap() ^= 1;
    disk.memory
        .borrow_mut()
        .rows
        .insert(key.clone(), Value::from(&*bytes));
    let tab = disk.connect();
    let is_lost = |it: &usize| {
        let copy = disk.read(&tab, &copy_id(None, *it));
        copy.records.is_empty() || copy.head.metadata.is_none()
    };
    let lost = (0..=1_000).filter(is_lost).collect();
    assert_eq!(tab.damage().map(|it| it.code), Some("STORE_CORRUPT"));
    let kept = disk.keys("damaged");
    assert_eq!(kept.len(), 1);
    assert_eq!(disk.memory.borrow().rows[&kept[0]].bytes(), bytes);
    assert_eq!(
        disk.run(replica_pool::ids(&tab)),
        Ok(Vec::new()),
        "lost dots are not reused"
    );
    lost
}

#[test]
fn the_directory_is_rebuilt_from_the_buckets() {
    let disk = filled();
    assert!(lost_with(&disk, &disk.keys("commit")[0]).is_empty());
}

#[test]
fn a_commit_costs_its_changes() {
    let disk = filled();
    assert_eq!(lost_with(&disk, &disk.keys("commit")[1]), [1_000]);
}

#[test]
fn a_bucket_costs_its_documents() {
    for index in 0..filled().keys("bucket").len() {
        let disk = filled();
        let lost = lost_with(&disk, &disk.keys("bucket")[index]);
        assert!(!lost.is_empty() && !lost.contains(&1_000));
    }
}
