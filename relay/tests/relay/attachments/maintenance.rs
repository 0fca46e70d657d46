//! Attachments in backups, migrations, offline purges and clean-up.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::TempDir;

use super::{File, PART, eventually, folder, on_disk, path_of, start, text};
use crate::operation::command;

fn run(data: &TempDir, args: &[&str], success: bool, expected: &str) {
    let (succeeded, output) = command(data.path(), args).expect("the command runs");
    assert!(
        succeeded == success && output.contains(expected),
        "{args:?}: {output}"
    );
}

#[tokio::test]
async fn backup_restore_and_migrate_keep_attachments() {
    let [data, restored, migrated, backups] = [(); 4].map(|()| folder());
    let (relay, client) = start(&data, &[]);
    let files = [File::new("trip", 2 * PART + 5), File::new("work", 0)];
    for file in &files {
        client.upload(file).await;
    }
    let backup = backups.path().join("live");
    run(&data, &["backup", text(&backup)], true, "2 attachments");
    run(&data, &["inspect"], true, "2097157 bytes in 2 attachments");
    relay.kill();
    run(
        &restored,
        &["restore", text(&backup)],
        true,
        "2 attachments",
    );
    run(
        &restored,
        &[
            "migrate",
            "--from",
            text(restored.path()),
            "--to",
            text(migrated.path()),
        ],
        true,
        "2 attachments",
    );
    let (_relay, client) = start(&migrated, &[]);
    for file in &files {
        client.assert_serves(file).await;
    }

    fs::write(path_of(&data, &files[0]), "damaged").expect("written");
    run(&data, &["verify"], false, &files[0].hash);
    fs::write(path_of(&data, &files[1]).with_file_name("name"), "damaged").expect("written");
    run(
        &data,
        &["backup", text(&backups.path().join("damaged"))],
        false,
        "2 damaged attachments skipped",
    );
    for file in &files {
        run(&data, &["purge", file.document], true, "purged");
    }
    assert!(on_disk(&data).is_empty());
}

#[tokio::test]
async fn abandoned_uploads_and_temporary_files_are_deleted() {
    let data = folder();
    let (relay, client) = start(&data, &[]);
    let [stored, old, recent] = [1, PART + 1, PART + 2].map(|size| File::new("trip", size));
    client.upload(&stored).await;
    client.put(&old, 0, PART).await;
    let yesterday = UNIX_EPOCH
        + Duration::from_millis(driftwood_net::clock::system().as_millis() - 25 * 3_600_000);
    for path in on_disk(&data) {
        fs::File::options()
            .write(true)
            .open(path)
            .and_then(|file| file.set_modified(yesterday))
            .expect("backdated");
    }
    client.put(&recent, 0, PART).await;
    relay.kill();
    fs::write(
        path_of(&data, &stored).with_file_name(format!("{}#1", old.hash)),
        "half",
    )
    .expect("written");

    let (_relay, client) = start(&data, &[]);
    eventually("one upload expires", async || {
        client.metric("attachment_uploads").await == 1
    })
    .await;
    assert_eq!(client.resume(&old).await["offset"], 0);
    assert_eq!(client.resume(&recent).await["offset"], PART);
    client.assert_serves(&stored).await;
    assert_eq!(on_disk(&data).len(), 3, "a name, a file and a part");
}
