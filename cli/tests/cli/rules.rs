//! An edit that a relay's rules refuse is reported, and kept until it is retried or dropped.

use crate::folders::Files;
use crate::mirror::assert_files;
use crate::support::{Device, Relay};

pub(crate) const MESSAGE: &str = "Keep secrets out of notes.";

/// Starts a relay that refuses the word "secret" in a note's text.
pub(crate) fn strict_relay() -> Relay {
    let mut relay = Relay::start();
    let (path, allow) = (
        relay.folder().join("rules.toml"),
        "!has(after.body) || !after.body.contains('secret')",
    );
    let rule = format!("on = ['create', 'update']\nallow = \"{allow}\"\nmessage = '{MESSAGE}'");
    let table = format!("[[documents]]\nnames = '*'\n[[documents.rule]]\n{rule}");
    std::fs::write(&path, table).expect("the rules can be written");
    relay.options.rules = Some(path);
    relay.restarted()
}

#[test]
fn sync_fails_with_the_rules_message_and_the_edit_can_be_retried_or_dropped() {
    let (relay, device, other) = (strict_relay(), Device::new(), Device::new());
    let sync = ["sync", "--relay", &relay.url()];
    let is_refused = || {
        let output = device.command(&sync).output().expect("it starts");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(
            printed.contains(&format!("trip: edit refused: {MESSAGE}")),
            "{output:?}"
        );
        assert_eq!(output.status.code(), Some(1));
    };
    device.run(&["new", "trip", "--text", "Boots"]);
    device.write("trip", "Boots, secret");
    device.write("trip", "Map, Boots, secret");
    is_refused();
    other.run(&sync);
    assert_eq!([device.body("trip"), other.body("trip")], ["Map, Boots"; 2]);
    assert!(device.fails(0, &sync).contains("keeps 1 refused edit"));
    assert!(
        device
            .fails(1, &["forget", "trip"])
            .contains("refused edits")
    );
    let listed = device.run(&["refused"]);
    assert!(
        listed.contains(MESSAGE) && listed.contains(", secret"),
        "{listed}"
    );

    device.run(&["refused", "trip", "--retry"]);
    assert_eq!(device.body("trip"), "Map, Boots, secret");
    is_refused();
    let listed: serde_json::Value =
        serde_json::from_str(&device.run(&["refused", "--json"])).expect("it prints JSON");
    let id = listed[0]["id"].as_str().expect("an ID");
    device.fails(1, &["refused", "trip", "--drop", "--id", "other"]);
    device.run(&["refused", "trip", "--drop", "--id", id]);
    assert_eq!(device.run(&["refused"]), "");
}

#[test]
fn a_mirror_keeps_refused_files_and_sends_them_again_once_they_change() {
    let (relay, device, files) = (strict_relay(), Device::new(), Files::new());
    let mirror = ["mirror", files.root(), "--once", "--relay", &relay.url()];
    files.write("trip.md", "Boots\n");
    device.run(&mirror);
    files.write("trip.md", "Boots\nsecret\n");
    files.write("new.md", "secret\n");
    let errors = device.fails(1, &mirror);
    for name in ["trip", "new"] {
        let line = format!("{name}: edit refused: {MESSAGE}");
        assert!(errors.contains(&line), "{errors}");
    }
    let copy = ("trip (conflict).md", "Boots\nsecret\n");
    assert_files(
        &files,
        &[("new.md", "secret\n"), copy, ("trip.md", "Boots\n")],
    );
    device.run(&mirror);

    device.run(&["refused", "new", "--drop"]);
    files.write("new.md", "no longer hidden\n");
    files.remove(copy.0);
    device.run(&mirror);
    let (other, theirs) = (Device::new(), Files::new());
    other.run(&["mirror", theirs.root(), "--once", "--relay", &relay.url()]);
    assert_files(
        &theirs,
        &[("new.md", "no longer hidden\n"), ("trip.md", "Boots\n")],
    );
    assert!(!other.run(&["list"]).contains("conflict"));
}
