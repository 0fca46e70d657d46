//! `rename`, `search`, `new --from`, completions and man pages.

use serde_json::json;

use crate::folders::Files;
use crate::support::{Device, Relay};

#[test]
fn renaming_a_note_keeps_concurrent_edits_and_frees_the_old_name() {
    let (relay, here, there) = (Relay::start(), Device::new(), Device::new());
    here.run(&["new", "draft", "--text", "Boots"]);
    for device in [&here, &there] {
        device.run(&["sync", "--relay", &relay.url()]);
    }
    here.run(&["rename", "draft", "trip"]);
    here.run(&["new", "draft", "--text", "Another"]);
    assert!(
        here.fails(1, &["rename", "draft", "trip"])
            .contains("already exists")
    );
    assert!(here.fails(1, &["rename", "tirp", "x"]).contains("no note"));
    there.write("draft", "Boots, map");
    there.run(&["new", "trip", "--text", "Rival"]);
    for device in [&here, &there, &here] {
        device.run(&["sync"]);
    }
    for device in [&here, &there] {
        assert_eq!(
            ["draft", "trip", "trip~2"].map(|name| device.body(name)),
            ["Another", "Rival", "Boots, map"]
        );
    }
}

#[test]
fn search_finds_imported_text_and_fields() {
    let (device, files) = (Device::new(), Files::new());
    files.write(
        "a.md",
        "---\ntitle: Café tour\ntags: cafés, food\ndays: 3\n---\nBoots\nCafe\u{301} (open)\n",
    );
    device.run(&["new", "trip", "--from", &format!("{}/a.md", files.root())]);
    assert_eq!(
        device.json("trip")["meta"],
        json!({ "title": "Café tour", "days": 3 })
    );
    assert_eq!(
        device.run(&["search", "CAFÉ"]),
        "trip:title: Café tour\ntrip:tag: #cafés\ntrip:2: Cafe\u{301} (open)\n"
    );
    assert_eq!(
        device.run(&["search", "--regex", "^bo+ts$"]),
        "trip:1: Boots\n"
    );
    assert!(
        device
            .run(&["search", "(", "--json"])
            .contains("\"line\": 2")
    );
    assert!(
        device
            .fails(1, &["search", "--regex", "("])
            .contains("invalid regular expression")
    );
    assert_eq!(device.fails(1, &["search", "tent"]), "");
}

#[test]
fn completions_and_man_pages_cover_the_commands() {
    let (device, files) = (Device::new(), Files::new());
    for shell in ["bash", "zsh", "fish", "powershell"] {
        assert!(device.run(&["completions", shell]).contains("overwrite"));
    }
    assert!(device.run(&["man"]).contains(".TH driftwood 1"));
    device.run(&["man", files.root()]);
    assert!(files.read("driftwood-mirror.1").contains("\\-\\-once"));
    assert!(!device.folder().join("replicas").exists());
}
