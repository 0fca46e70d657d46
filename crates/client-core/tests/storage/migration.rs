//! The rows of version 0.1 on a disk that has no room to convert them.

use std::time::Duration;

use driftwood_client_core::storage::backend::{FULL, Part};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::inventory;
use driftwood_client_core::storage::removal::Removal;

use crate::support::{Disk, copy_id, put};

const COUNT: usize = 1_500;

fn full_disk() -> Disk {
    let disk = Disk::default();
    for number in 0..COUNT {
        let (id, rows) = (copy_id(None, number), &mut disk.memory.borrow_mut().rows);
        let (key, record) = (Part::Text("old".into()), format!("<note {number}>"));
        rows.insert(id.row("doc"), b"".as_slice().into());
        rows.insert(id.row("rec").with(key), record.as_bytes().into());
    }
    disk.is_full.set(true);
    disk
}

fn listed(disk: &Disk, database: &Database) -> usize {
    let names = disk.run(database.read(|view| inventory::documents(view, None)));
    names.unwrap().len()
}

#[test]
fn documents_are_readable_and_a_write_converts_them_once_there_is_room() {
    let (disk, id, mut changes) = (full_disk(), copy_id(None, 7), Changes::default());
    let database = disk.connect();
    disk.run(database.migrate()).unwrap();
    let old = ("old".into(), b"<note 7>".to_vec());
    assert_eq!(
        disk.read(&database, &id).records,
        std::slice::from_ref(&old)
    );
    let new = ("new".into(), put(&mut changes, &id, "new", 10));
    for is_full in [true, false] {
        disk.is_full.set(is_full);
        let written = disk.run(database.write(&changes, None, Duration::ZERO));
        assert_eq!(written.unwrap_err().code, FULL);
        assert_eq!(listed(&disk, &database), COUNT);
    }
    disk.write(&database, &changes);
    assert!(disk.keys("doc").is_empty());
    let records = disk.read(&disk.connect(), &id).records;
    assert!(records.len() == 2 && records.contains(&old) && records.contains(&new));
}

#[test]
fn a_removal_deletes_an_unconverted_document() {
    let (disk, name) = (full_disk(), copy_id(None, 7).name);
    let (database, removal) = (disk.connect(), Removal::of(&name, None, false));
    disk.run(database.migrate()).unwrap();
    let removed = disk.run(removal.execute(&database, Some((&name, None)), false));
    assert_eq!(removed.unwrap_err().code, FULL, "the log has no room");
    assert_eq!(listed(&disk, &database), COUNT - 1);
    assert!(!disk.holds("<note 7>") && disk.holds("<note 8>"));
}
