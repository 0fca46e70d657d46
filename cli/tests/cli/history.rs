//! `log`, `show --at`, `diff` and `restore`.

use serde_json::{Value, json};

use crate::support::{Device, Relay};

#[test]
fn a_new_device_lists_shows_compares_and_restores_versions() {
    let mut relay = Relay::start();
    relay.options.history.push("*".into());
    let (relay, laptop, phone) = (relay.restarted(), Device::new(), Device::new());
    let url = relay.url();
    laptop.run(&["new", "trip", "--text", "Pack the tent"]);
    laptop.run(&["log", "trip", "--name", "Draft", "--relay", &url]);
    laptop.run(&["set", "trip", "title", "Alps\u{1b}[2J"]);
    laptop.write("trip", "Pack the tent and a map");
    laptop.run(&["sync", "--relay", &url]);

    let log = phone.run(&["log", "trip", "--relay", &url]);
    let lines: Vec<&str> = log.lines().collect();
    assert!(
        lines.len() == 2 && lines[1].ends_with("unknown author  \"Draft\""),
        "{log}"
    );
    for version in ["Draft", &lines[1][..8]] {
        assert_eq!(
            phone.run(&["show", "trip", "--body", "--at", version, "--relay", &url]),
            "Pack the tent"
        );
    }
    let diff = phone.run(&["diff", "trip", "--relay", &url]);
    assert!(
        diff.contains("body at 13 + \" and a map\"")
            && diff.contains("meta.title = ")
            && !diff.contains('\u{1b}'),
        "{diff}"
    );
    let changes: Value =
        serde_json::from_str(&phone.run(&["diff", "trip", "Draft", "--json", "--relay", &url]))
            .unwrap();
    assert_eq!(
        (&changes[0]["path"], &changes[0]["value"]),
        (&json!(["body"]), &json!(" and a map"))
    );

    phone.run(&["restore", "trip", "Draft", "--relay", &url]);
    laptop.run(&["sync"]);
    assert_eq!(laptop.body("trip"), "Pack the tent");
    assert!(
        laptop
            .fails(1, &["restore", "trip", "Final"])
            .contains("UNKNOWN_VERSION")
    );
}

#[test]
fn history_commands_name_a_relay_that_has_no_history_or_is_down() {
    let (mut relay, device) = (Relay::start(), Device::new());
    device.run(&["new", "trip"]);
    assert!(device.fails(1, &["log", "trip"]).contains("--relay"));
    assert!(
        device
            .fails(1, &["log", "trip", "--relay", &relay.url()])
            .contains("HISTORY_UNSUPPORTED")
    );
    relay.stop();
    assert!(
        device
            .fails(3, &["log", "trip", "--relay", &relay.url()])
            .contains("OFFLINE")
    );
}
