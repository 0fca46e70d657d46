//! `driftwood watch` with local and remote edits.

use std::fs::File;
use std::time::UNIX_EPOCH;

use crate::support::{Device, Relay};

#[test]
fn prints_local_and_remote_changes() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--title", "Trip", "--text", "Boots\n"]);
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);

    let near = here.start(&["watch", "trip"]);
    let far = there.start(&["watch", "trip", "--json"]);
    near.says("connected to");
    far.says("connected to");

    // Other commands write to the watched folder, and the watch uploads their changes.
    here.write("trip", "Boots and socks\n");
    let line = near.prints("body");
    assert!(
        line.contains("(here)") && line.contains("…Boots{+ and socks+}⏎…"),
        "{line}"
    );
    let line = far.prints("and socks");
    let change: serde_json::Value = serde_json::from_str(&line).expect("JSON");
    assert_eq!(change["document"], "trip");
    assert_eq!(change["here"], false);
    assert_eq!(change["changes"][0]["patches"][0][2], " and socks");
    assert_eq!(there.body("trip"), "Boots and socks\n");

    there.run(&["set", "trip", "title", "Skye"]);
    let line = near.prints("meta.title");
    assert!(
        line.contains("\"Skye\"") && !line.contains("(here)"),
        "{line}"
    );
    assert!(here.run(&["show", "trip"]).starts_with("Skye\n"));
    #[cfg(unix)]
    {
        assert_eq!(near.interrupt(), Some(0));
        assert_eq!(far.interrupt(), Some(0));
    }
}

#[test]
fn reconnects_after_relay_restart() {
    let mut relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip"]);
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);
    let watch = here.start(&["watch", "trip"]);
    watch.says("connected to");
    relay.stop();
    watch.says("no connection to");
    there.write("trip", "written while the relay was away\n");
    let _relay = relay.restarted();
    there.run(&["sync"]);
    watch.prints("written while the relay was away");
}

#[test]
fn locally_deleted_note_is_downloaded_again_in_full() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots\n"]);
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);
    let watch = here.start(&["watch", "trip"]);
    watch.says("connected to");
    here.run(&["forget", "trip"]);
    there.write("trip", "Boots and socks\n");
    there.run(&["sync"]);
    watch.prints("and socks");
    assert_eq!(here.body("trip"), "Boots and socks\n");
}

#[test]
fn watch_prints_local_changes_without_a_relay() {
    let device = Device::new();
    // Warn about an unknown name, which may be a typo.
    device
        .start(&["watch", "trpi"])
        .says("`trpi` is not on this device");
    device.run(&["new", "trip"]);
    let watch = device.start(&["watch", "trip"]);
    watch.says("without a relay");
    device.run(&["set", "trip", "likes", "1"]);
    watch.prints("likes = 1");
}

/// Writing a large note can hold the store's lock for longer than other commands wait for it.
#[test]
fn watch_keeps_running_while_another_process_holds_the_store_lock() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let watch = device.start(&["watch", "trip"]);
    watch.says("without a relay");
    let open = |name| {
        let file = File::options().write(true).open(device.folder().join(name));
        file.expect("it is there")
    };
    let lock = open("lock");
    lock.lock().expect("the store's lock is released soon");
    open("ledger.json")
        .set_modified(UNIX_EPOCH)
        .expect("the test owns the file");
    watch.says("in use by");
    drop(lock);
    device.run(&["set", "trip", "likes", "1"]);
    watch.prints("likes = 1");
}
