//! Two devices and a relay.

use std::path::Path;

use crate::guarded::relay_command;
use crate::support::{Device, Relay, until};

#[test]
fn devices_converge_after_offline_edits() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--title", "Trip", "--text", "Boots\nMap\n"]);
    let first = here.run(&["sync", "--relay", &relay.url()]);
    assert!(
        first.contains("trip: ") && first.contains("sent"),
        "{first}"
    );
    // The other device discovers the note through the synced list of notes.
    there.run(&["sync", "--relay", &relay.url()]);
    assert_eq!(there.body("trip"), "Boots\nMap\n");

    here.write("trip", "Boots, socks\nMap\n");
    here.run(&["set", "trip", "title", "Trip to Skye"]);
    here.run(&["set", "trip", "tag:add", "sea"]);
    here.run(&["set", "trip", "todo:add", "boots"]);
    here.run(&["set", "trip", "likes", "1"]);
    there.write("trip", "Boots\nMap of the island\n");
    there.run(&["set", "trip", "title", "Isle of Skye"]);
    there.run(&["set", "trip", "tag:add", "scotland"]);
    there.run(&["set", "trip", "todo:add", "tent"]);
    there.run(&["set", "trip", "likes", "2"]);
    there.run(&["new", "list"]);

    // Each device remembers its last relay, so `--relay` is no longer needed.
    for device in [&here, &there, &here] {
        device.run(&["sync"]);
    }
    assert_eq!(here.json("trip"), there.json("trip"));
    assert_eq!(here.json("notebook"), there.json("notebook"));
    let trip = here.json("trip");
    assert_eq!(trip["body"], "Boots, socks\nMap of the island\n");
    assert_eq!(trip["likes"], 3);
    assert_eq!(trip["tags"].as_array().map(Vec::len), Some(2));
    assert_eq!(trip["todos"].as_array().map(Vec::len), Some(2));
    // Both titles are kept, and both devices show the same one first.
    let shown = here.run(&["show", "trip"]);
    assert_eq!(shown, there.run(&["show", "trip"]));
    assert!(
        shown.contains("Trip to Skye") && shown.contains("Isle of Skye"),
        "{shown}"
    );
    assert!(here.run(&["list"]).contains("list"));

    let again = here.run(&["sync"]);
    assert!(
        again.lines().all(|line| line.ends_with("up to date")),
        "{again}"
    );
    let list = here.run(&["list", "--json"]);
    let list: serde_json::Value = serde_json::from_str(&list).expect("JSON");
    for note in list.as_array().expect("a list") {
        assert_eq!(note["unsynced"], 0, "{note}");
    }
}

#[test]
fn removing_a_todo_wins_over_concurrently_completing_it() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip"]);
    here.run(&["set", "trip", "todo:add", "boots"]);
    here.run(&["set", "trip", "todo:add", "map"]);
    for device in [&here, &there] {
        device.run(&["sync", "--relay", &relay.url()]);
    }
    here.run(&["set", "trip", "todo:remove", "1"]);
    there.run(&["set", "trip", "todo:done", "1"]);
    for device in [&here, &there, &here] {
        device.run(&["sync"]);
    }
    for device in [&here, &there] {
        assert_eq!(
            device.run(&["show", "trip"]),
            "trip\n[trip]\n\n  1. [ ] map\n"
        );
    }
}

#[test]
fn syncing_one_note_also_syncs_the_note_list() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "one"]);
    here.run(&["new", "two"]);
    here.run(&["sync", "--relay", &relay.url(), "one"]);
    let synced = there.run(&["sync", "--relay", &relay.url(), "one"]);
    assert!(!synced.contains("two"), "{synced}");
    there.run(&["show", "one"]);
    assert!(there.run(&["list"]).contains("not on this device"));
}

#[test]
fn unreachable_relay_is_reported_and_loses_nothing() {
    let relay = Relay::down();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    assert!(here.fails(1, &["sync"]).contains("no relay is known"));
    let said = here.fails(3, &["sync", "--relay", &relay.url()]);
    assert!(
        said.contains("cannot reach the relay") && said.contains("saved locally"),
        "{said}"
    );
    assert_eq!(here.body("trip"), "Boots");

    let relay = relay.restarted();
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url(), "trip"]);
    assert_eq!(there.body("trip"), "Boots");
}

#[test]
fn waiting_for_replication_fails_with_a_single_relay() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip"]);
    let sync = ["sync", "--relay", &relay.url(), "--wait", "replicated"];
    let errors = device.fails(3, &[&sync[..], &["--timeout", "3600"]].concat());
    assert!(errors.contains("the relay has no peer"), "{errors}");
    let other = Device::new();
    other.run(&["sync", "--relay", &relay.url(), "trip"]);
    device.run(&["sync"]);
}

#[test]
fn sync_times_out_when_relay_stops() {
    // On a busy machine, a short timeout can pass before the relay is reached.
    for seconds in ["2", "8", "32"] {
        // A peer that never answers keeps the sync waiting.
        let peer = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let mut relay = Relay::start_with(|_| driftwood_relay::config::Config {
            peers: vec![format!("ws://{}", peer.local_addr().expect("it is bound"))],
            ..Default::default()
        });
        let device = Device::new();
        device.run(&["new", "trip"]);
        let url = relay.url();
        let wait = ["--wait", "replicated", "--timeout", seconds];
        let mut sync = device.start(&[&["sync", "--relay", &url][..], &wait].concat());
        // The relay is remembered once it is reached, even if the sync then fails.
        let ledger = device.folder().join("ledger.json");
        let is_reached = || std::fs::read_to_string(&ledger).is_ok_and(|text| text.contains(&url));
        until("the relay is remembered", || {
            is_reached() || sync.has_ended()
        });
        if is_reached() {
            relay.stop();
            sync.says("has not confirmed");
            assert_eq!(sync.ends(), Some(3));
            return;
        }
    }
    panic!("the sync never reached the relay");
}

#[test]
fn syncing_an_unknown_document_fails_with_not_found() {
    let relay = Relay::start();
    let device = Device::new();
    let sync = ["sync", "--relay", &relay.url(), "nothere"];
    let output = device.command(&sync).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("nothere: not found"), "{said}");
    device.run(&["sync"]);
}

/// A purged note must not make every later sync of all notes fail.
#[cfg(unix)]
#[test]
fn purged_note_fails_the_sync_only_if_requested_by_name() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip"]);
    device.run(&["sync", "--relay", &relay.url()]);
    let store = relay.folder().join("store");
    relay_command(&["purge", "trip", "--data", store.to_str().expect("utf-8")]);
    let said = device.run(&["sync"]);
    assert!(
        said.contains("trip: skipped: the document was purged"),
        "{said}"
    );
    device.fails(1, &["sync", "trip"]);
    let said = device.fails(1, &["forget", "trip"]);
    assert!(said.contains("would be lost"), "the only copy: {said}");
}

#[test]
fn closed_stdout_does_not_change_the_exit_code() {
    let relay = Relay::down();
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let args = ["sync", "--json", "--relay", &relay.url()];
    let output = Device::new().command(&args).stdout(writer).output();
    assert_eq!(output.expect("it starts").status.code(), Some(3));
}

#[tokio::test]
async fn forget_keeps_a_note_until_its_attachments_are_uploaded() -> anyhow::Result<()> {
    let (relay, device) = (Relay::start(), Device::new());
    device.run(&["new", "trip", "--text", "Boots"]);
    device.run(&["sync", "--relay", &relay.url()]);
    let repo = driftwood_client::Repo::open(device.folder())?;
    repo.doc("trip").await?.attach("map").await?;
    repo.close().await?;
    let said = device.fails(1, &["forget", "trip"]);
    assert!(
        said.contains("1 attachment of `trip` would be lost"),
        "{said}"
    );
    device.run(&["sync", "trip"]);
    device.run(&["forget", "trip"]);
    Ok(())
}

#[test]
fn forget_deletes_the_local_copy() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let said = device.fails(1, &["forget", "trip"]);
    assert!(
        said.contains("would be lost") && said.contains("--unsynced"),
        "{said}"
    );
    assert_eq!(device.body("trip"), "Boots");
    device.run(&["sync", "--relay", &relay.url()]);
    device.run(&["forget", "trip"]);
    assert!(device.fails(1, &["show", "trip"]).contains("no note"));
    device.fails(1, &["forget", "trip"]);

    // A new note with the same name is the same document, so it merges with the relay's copy.
    device.run(&["set", "trip", "listed", "no"]);
    device.run(&["new", "trip", "--text", "Map"]);
    device.run(&["sync"]);
    let both = device.body("trip");
    assert!(both.contains("Boots") && both.contains("Map"), "{both}");

    device.write("trip", "Socks");
    let said = device.run(&["forget", "trip", "--unsynced"]);
    assert!(said.contains("still on the list"), "{said}");
    device.run(&["sync"]);
    assert_eq!(device.body("trip"), both);
}

#[test]
fn invalid_relay_address_is_rejected() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    for bad in ["localhost", "ftp://localhost", "wss://"] {
        let said = device.fails(2, &["sync", "--relay", bad]);
        assert!(said.contains("is not an address"), "{said}");
    }
    let said = device.fails(2, &["sync", "ws://localhost"]);
    assert!(said.contains("--relay"), "{said}");
    let relay = Relay::start();
    let said = device.fails(3, &["sync", "--relay", &(relay.url() + "/notes")]);
    assert!(said.contains("no relay at this path"), "{said}");
    assert!(!said.contains("sync again later"), "{said}");
    for spelling in [relay.url(), relay.url().replace("ws:", "HTTP:")] {
        device.write("trip", &spelling);
        device.run(&["sync", "--relay", &spelling]);
    }
    let said = device.fails(3, &["sync", "--relay", &(relay.url() + "/notes")]);
    assert!(said.contains("no relay at this path"), "{said}");
}

#[test]
fn many_documents_share_one_connection() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    for number in 0..70 {
        here.run(&[
            "new",
            &format!("note-{number}"),
            "--text",
            &format!("text {number}"),
        ]);
    }
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);
    assert_eq!(there.body("note-69"), "text 69");
    assert_eq!(there.run(&["list"]).lines().count(), 71);
}

#[test]
fn copied_folder_gets_a_new_replica_id() {
    let relay = Relay::start();
    let (here, copy) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    here.run(&["sync", "--relay", &relay.url()]);
    copy_folder(here.folder(), copy.folder());
    // Both devices edit. If they shared a replica ID, their sequence numbers would collide.
    here.write("trip", "Boots, map");
    copy.write("trip", "Socks, Boots");
    for device in [&here, &copy, &here] {
        device.run(&["sync"]);
    }
    assert_eq!(here.body("trip"), "Socks, Boots, map");
    assert_eq!(copy.body("trip"), "Socks, Boots, map");
}

#[test]
fn restored_backup_gets_a_new_replica_id() {
    for part in ["", "store"] {
        let relay = Relay::start();
        let (here, backup) = (Device::new(), Device::new());
        here.run(&["new", "trip", "--text", "Boots"]);
        here.run(&["new", "old", "--text", &"Tent ".repeat(100)]);
        copy_folder(here.folder(), backup.folder());
        // Delete the large note, so that the backup has more changes in total than the current folder, although it is older.
        here.run(&["forget", "old", "--unsynced"]);
        here.write("trip", "Boots, map");
        here.run(&["sync", "--relay", &relay.url()]);
        // Remove the store first. Its newer log files would otherwise survive the restore, with the later changes.
        std::fs::remove_dir_all(here.folder().join("store")).expect("removed");
        copy_folder(&backup.folder().join(part), &here.folder().join(part));
        here.write("trip", "Hat, Boots");
        here.run(&["sync", "--relay", &relay.url()]);
        assert_eq!(here.body("trip"), "Hat, Boots, map", "{part}");
    }
}

#[test]
fn cloned_machine_gets_a_new_replica_id_when_sync_detects_the_duplicate_id() {
    let relay = Relay::start();
    let (here, copy) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    here.run(&["sync", "--relay", &relay.url()]);
    copy_disk(here.folder(), copy.folder());
    here.write("trip", "Boots, map");
    here.run(&["sync"]);

    let output = copy.command(&["sync"]).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.success() && said.contains("same replica ID"),
        "{said}"
    );
    assert_eq!(copy.body("trip"), "Boots, map");
    copy.write("trip", "Boots, map, tent");
    here.write("trip", "Socks, boots, map");
    copy.run(&["sync"]);
    here.run(&["sync"]);
    copy.run(&["sync"]);
    assert_eq!(here.json("trip"), copy.json("trip"));
    let body = here.body("trip");
    assert!(
        body.starts_with("Socks") && body.ends_with("tent"),
        "{body}"
    );
}

/// If the restored disk kept its replica ID, the edits before and after the rollback would have the same dots, and the
/// relay would silently drop the second edit.
#[cfg(target_os = "linux")]
#[test]
fn rolled_back_disk_gets_a_new_replica_id() {
    let relay = Relay::start();
    let (here, before) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    here.run(&["sync", "--relay", &relay.url()]);
    copy_disk(here.folder(), before.folder());
    here.write("trip", "Boots, map");
    here.run(&["sync"]);

    // Simulate a reboot from the old disk image by changing the recorded boot ID.
    let start = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .expect("the file exists on Linux");
    for id in std::fs::read_dir(before.folder().join("replicas")).expect("readable") {
        let id = id.expect("readable").path();
        let mark = std::fs::read_to_string(&id).expect("readable");
        std::fs::write(&id, mark.replace(start.trim(), "another")).expect("written");
    }
    before.write("trip", "Hat, Boots");
    for device in [&before, &here] {
        device.run(&["sync"]);
        assert_eq!(device.body("trip"), "Hat, Boots, map");
    }
}

/// Simulates a disk clone. The replica ID files and the sync state file are hard-linked, so they keep their inodes and
/// the CLI cannot detect the copy.
fn copy_disk(from: &Path, to: &Path) {
    copy_folder(from, to);
    let ids = std::fs::read_dir(from.join("replicas")).expect("readable");
    let ids = ids.map(|id| id.expect("readable").path());
    for file in ids.chain([from.join("ledger.json")]) {
        let copied = to.join(
            file.strip_prefix(from)
                .expect("the file is inside the folder"),
        );
        std::fs::remove_file(&copied).expect("it was copied");
        std::fs::hard_link(&file, &copied).expect("on one disk");
    }
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("made");
    for entry in std::fs::read_dir(from).expect("readable") {
        let path = entry.expect("readable").path();
        let target = to.join(path.file_name().expect("the path has a file name"));
        if path.is_dir() {
            copy_folder(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("copied");
        }
    }
}

#[test]
fn sync_warns_of_an_expired_note_and_recover_brings_back_its_text() -> anyhow::Result<()> {
    let (device, mut relay) = (Device::new(), Relay::start());
    device.run(&["new", "trip"]);
    device.write("trip", "Tent\n");
    device.run(&["sync", "--relay", &relay.url()]);
    assert!(device.fails(1, &["recover", "trip"]).contains("no copy"));

    // Another device uploads the deletion, and the change that a relay's expiry makes.
    let other = Device::new();
    other.run(&["sync", "--relay", &relay.url()]);
    let mut store = driftwood_client::storage::Storage::open(other.folder())?.transaction()?;
    let name = "trip".try_into()?;
    let deletion = driftwood_sync::deletion::delete(&store.version(&name)?).unwrap();
    store.append(&name, &deletion)?;
    store.append(&name, &driftwood_sync::expiry::expire(store.read(&name)?)?)?;
    store.commit()?;
    other.run(&["sync"]);

    device.write("trip", "Tent\nBoots\n");
    let said = String::from_utf8(device.command(&["sync"]).output()?.stderr)?;
    assert!(said.contains("`driftwood recover trip`"), "{said}");
    assert_eq!(device.body("trip"), "Boots\n");
    device.run(&["recover", "trip"]);
    for it in [&device, &other] {
        it.run(&["sync"]);
        assert_eq!(it.body("trip"), "Tent\nBoots\n");
    }
    relay.stop();
    Ok(())
}
