//! Data folders that are damaged, too new, or owned by a relay.

use std::fs;

use crate::support::{Device, Relay};

#[test]
fn damaged_store_gives_a_clear_error() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", &"Boots and socks. ".repeat(500)]);
    let path = device.folder().join("store/0000000000000000.log");
    let mut bytes = fs::read(&path).expect("the store's file");
    let (start, end) = (bytes.len() / 8, bytes.len() * 7 / 8);
    for byte in &mut bytes[start..end] {
        *byte ^= 0x5a;
    }
    fs::write(&path, &bytes).expect("written");
    for args in [
        &["show", "trip"][..],
        &["new", "other"],
        &["sync", "--relay", "ws://127.0.0.1:1"],
    ] {
        let output = device.command(args).output().expect("it starts");
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{args:?}: {errors}");
        let said = String::from_utf8_lossy(&output.stdout) + &errors[..];
        assert!(said.contains("damaged"), "{args:?}: {said}");
        assert!(!errors.contains("panicked"), "{args:?}: {errors}");
    }
}

/// Flips a bit in the first occurrence of `part` in the store.
fn damage(device: &Device, part: &[u8]) {
    let files = fs::read_dir(device.folder().join("store")).expect("the store");
    for file in files.map(|file| file.expect("readable").path()) {
        let bytes = fs::read(&file).unwrap_or_default();
        let place = bytes.windows(part.len()).position(|it| it == part);
        if let Some(place) = place {
            let mut bytes = bytes;
            bytes[place] ^= 1;
            return fs::write(&file, &bytes).expect("written");
        }
    }
    panic!("no file has it");
}

#[test]
fn damaged_note_is_refetched_from_relay() {
    let relay = Relay::start();
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots and socks"]);
    device.run(&["sync", "--relay", &relay.url()]);
    for (name, part) in [("trip", b"Boots"), ("notebook", b"notes")] {
        damage(&device, part);
        let said = device.fails(1, &["show", name]);
        assert!(said.contains(&format!("forget {name}")), "{said}");
        assert!(device.fails(1, &["forget", name]).contains("damaged"));
        device.run(&["forget", name, "--unsynced"]);
        device.run(&["sync"]);
    }
    assert!(device.run(&["list"]).contains("trip"));
    assert_eq!(device.body("trip"), "Boots and socks");
}

#[test]
fn storage_error_message_includes_the_failing_path() {
    let device = Device::new();
    device.run(&["new", "books"]);
    let replicas = device.folder().join("replicas");
    fs::create_dir(replicas.join("00000000000000aa")).expect("made");
    let errors = device.fails(1, &["new", "trip"]);
    assert!(errors.contains(&*replicas.to_string_lossy()), "{errors}");
}

#[test]
fn store_in_a_newer_format_is_refused_and_not_modified() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let mark = device.folder().join("store/FORMAT");
    fs::write(&mark, "driftwood-store 99\n").expect("written");
    let errors = device.fails(1, &["show", "trip"]);
    assert!(
        errors.contains("99") && errors.contains("upgrade"),
        "{errors}"
    );
    fs::write(&mark, "driftwood-store 2\n").expect("written");
    device.run(&["show", "trip"]);
    let raised = fs::read_to_string(&mark).expect("read");
    assert_eq!(raised, "driftwood-store 8\n");
}

#[test]
fn relay_data_folder_is_rejected_as_cli_data_folder() {
    let device = Device::new();
    fs::write(device.folder().join("FORMAT"), "driftwood-store 2\n").expect("written");
    assert!(device.fails(1, &["list"]).contains("folder of a relay"));
}

#[test]
fn corrupt_sync_state_file_loses_no_notes() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    fs::write(device.folder().join("ledger.json"), "{").expect("written");
    assert_eq!(device.body("trip"), "Boots");
    device.run(&["set", "trip", "likes", "1"]);
    assert!(device.run(&["list"]).contains("trip"));
}
