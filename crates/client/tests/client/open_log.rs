//! A data folder whose log stays open between transactions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use driftwood_client::storage::Storage;
use driftwood_client::{DocumentName, Result};
use driftwood_crdt::ReplicaId;

/// Appends a character to a stored text, and returns the text's new length.
fn append(storage: &Storage) -> Result<usize> {
    let (name, mut transaction) = (DocumentName::new("trip")?, storage.transaction()?);
    let mut doc = transaction.read(&name)?;
    doc.set_replica(ReplicaId::new(1));
    let mut edit = doc.edit(0);
    edit.text("t").insert(0, "x")?;
    transaction.append(&name, &edit.commit())?;
    transaction.commit()?;
    Ok(doc.text("t").len())
}

#[test]
fn log_that_is_kept_open_is_released_and_then_shows_the_writes_of_others() -> Result<()> {
    let folder = tempfile::tempdir().expect("a temporary folder can be created");
    let keeping = Storage::open(folder.path())?.with_log_kept_open();
    let other = Storage::open(folder.path())?;
    for (length, storage) in (1..).zip([&keeping, &keeping, &other, &keeping]) {
        assert_eq!(append(storage)?, length);
    }
    Ok(())
}

#[test]
fn threads_that_keep_the_log_busy_exclude_each_other_and_let_others_in() -> Result<()> {
    let folder = tempfile::tempdir().expect("a temporary folder can be created");
    let keeping = Storage::open(folder.path())?.with_log_kept_open();
    let (other, is_done) = (Storage::open(folder.path())?, AtomicBool::new(false));
    let work = || {
        let mut count = 0;
        while !is_done.load(Ordering::Relaxed) {
            count += usize::from(append(&keeping).is_ok());
            thread::sleep(Duration::from_millis(1));
        }
        count
    };
    append(&keeping)?;
    let (result, counts) = thread::scope(|scope| {
        let threads = [scope.spawn(work), scope.spawn(work)];
        let result = append(&other);
        is_done.store(true, Ordering::Relaxed);
        (result, threads.map(|it| it.join().expect("no panic")))
    });
    result?;
    assert_eq!(append(&keeping)?, counts[0] + counts[1] + 3);
    Ok(())
}
