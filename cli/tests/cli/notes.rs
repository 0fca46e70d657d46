//! Creating, reading and changing notes without a network.

use std::process::{Command, Stdio};

use serde_json::json;

use crate::support::{Device, developer_variables, program};

#[test]
fn created_and_edited_note_appears_in_show_and_list() {
    let device = Device::new();
    assert!(device.run(&["list"]).contains("no notes yet"));
    device.run(&[
        "new",
        "trip",
        "--title",
        "Trip to Skye",
        "--text",
        "Boots, map, 🧭\n",
    ]);
    for (key, value) in [
        ("tag:add", "scotland"),
        ("tag:add", "sea"),
        ("tag:remove", "sea"),
        ("todo:add", "buy a tent"),
        ("todo:add", "call Ines"),
        ("todo:add", "nothing"),
        ("todo:done", "2"),
        ("todo:remove", "3"),
        ("likes", "3"),
        ("likes", "-1"),
        ("meta:colour", "\"red\""),
        ("meta:days", "7"),
    ] {
        device.run(&["set", "trip", key, value]);
    }
    assert_eq!(
        device.json("trip"),
        json!({
            "body": "Boots, map, 🧭\n",
            "meta": { "title": "Trip to Skye", "colour": "red", "days": 7 },
            "tags": ["scotland"],
            "todos": [
                { "text": "buy a tent", "done": false },
                { "text": "call Ines", "done": true },
            ],
            "likes": 2,
        })
    );
    assert_eq!(device.body("trip"), "Boots, map, 🧭\n");
    assert_eq!(
        device.run(&["show", "trip"]),
        "Trip to Skye\n[trip]  #scotland  ♥ 2\n\n  1. [ ] buy a tent\n  2. [x] call Ines\n\nBoots, map, 🧭\n"
    );
    device.run(&["set", "trip", "title", "Skye"]);

    let list = device.run(&["list"]);
    let row = list.lines().nth(1).expect("one note");
    let columns: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(columns[..3], ["trip", "Skye", "14"]);
    let list: serde_json::Value =
        serde_json::from_str(&device.run(&["list", "--json"])).expect("JSON");
    assert_eq!(list[0]["name"], "trip");
    assert!(list[0]["unsynced"].as_u64() > Some(0));
}

#[test]
fn note_list_uses_the_same_schema_as_the_web_demo() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let notebook = device.json("notebook");
    let created = notebook["notes"]["trip"]["created"].as_u64();
    assert!(created > Some(1_600_000_000_000), "{notebook}");
}

#[test]
fn invalid_commands_fail_and_change_nothing() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let before = device.json("trip");
    assert!(device.fails(1, &["new", "trip"]).contains("already"));
    assert!(
        device
            .fails(1, &["new", "notebook"])
            .contains("list of notes")
    );
    assert!(
        device
            .fails(1, &["show", "tirp"])
            .contains("no note `tirp`")
    );
    assert!(
        device
            .fails(1, &["edit", "tirp", "--from", "-"])
            .contains("no note")
    );
    assert!(
        device
            .fails(1, &["set", "trip", "todo:done", "1"])
            .contains("no to-do")
    );
    assert!(
        device
            .fails(1, &["set", "trip", "tag:remove", "x"])
            .contains("no tag")
    );
    assert!(
        device
            .fails(1, &["set", "trip", "likes", "many"])
            .contains("whole numbers")
    );
    for key in ["tag:add", "todo:add"] {
        let said = device.fails(1, &["set", "trip", key, " "]);
        assert!(said.contains("without text"), "{said}");
    }
    for command in [
        &["set", "notebook", "likes", "1"][..],
        &["edit", "notebook", "--from", "-"],
    ] {
        assert!(device.fails(1, command).contains("list of notes"));
    }
    assert!(
        device
            .fails(2, &["set", "trip", "colour", "red"])
            .contains("set --help")
    );
    assert!(
        device
            .fails(1, &["edit", "trip", "--from", "/nowhere"])
            .contains("/nowhere")
    );
    let latin = device.folder().join("latin");
    std::fs::write(&latin, b"caf\xe9").expect("written");
    let latin = latin.to_str().expect("utf-8");
    assert!(
        device
            .fails(1, &["edit", "trip", "--from", latin])
            .contains("save the text as UTF-8")
    );
    // Empty input suggests that the previous command in the pipeline failed.
    assert!(
        device
            .fails(1, &["edit", "trip", "--from", "-"])
            .contains("standard input was empty")
    );
    assert_eq!(device.json("trip"), before);
    assert_eq!(device.run(&["list"]).lines().count(), 2);
}

#[test]
fn note_can_be_removed_from_the_list_and_restored() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    device.run(&["set", "trip", "listed", "no"]);
    assert!(!device.run(&["list"]).contains("trip"));
    let said = device.fails(1, &["new", "trip"]);
    assert!(said.contains("set trip listed yes"), "{said}");
    device.run(&["set", "trip", "listed", "yes"]);
    assert!(device.run(&["list"]).contains("trip"));
    assert_eq!(device.body("trip"), "Boots");
    for (name, value) in [("trpi", "no"), ("trpi", "yes"), ("trip", "perhaps")] {
        device.fails(1, &["set", name, "listed", value]);
    }
    device.fails(1, &["new", " "]);
}

#[test]
fn sequential_commands_reuse_one_replica_id() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    for text in ["a", "b", "c"] {
        device.write("trip", text);
    }
    let ids = std::fs::read_dir(device.folder().join("replicas")).expect("the pool");
    assert_eq!(ids.count(), 1);
}

#[test]
fn control_characters_in_output_are_escaped() {
    let device = Device::new();
    let evil = "evil\u{1b}[2J\u{1b}]0;pwned\u{7}\nfake  line";
    let text = "Boots\u{1b}[1m\n\tMap\n";
    device.run(&["new", "trip", "--title", evil, "--text", text]);
    for (key, value) in [("tag:add", evil), ("todo:add", evil), ("title", evil)] {
        let said = device.run(&["set", "trip", key, value]);
        assert!(!said.trim_end().contains(char::is_control), "{said:?}");
    }
    let list = device.run(&["list"]);
    assert_eq!(list.lines().count(), 2, "{list:?}");
    assert!(
        !list.contains('\u{1b}') && list.contains("␛[2J"),
        "{list:?}"
    );
    // Redirected output contains the body unchanged.
    let shown = device.run(&["show", "trip"]);
    let head = shown.strip_suffix(text).expect("the text ends the page");
    assert!(!head.contains(['\u{1b}', '\u{7}']), "{head:?}");
    assert_eq!(head.lines().count(), 5, "{head:?}");
    assert_eq!(device.body("trip"), text);
    assert_eq!(device.json("trip")["meta"]["title"], evil);
    let said = device.fails(1, &["show", evil]);
    assert!(!said.trim_end().contains(char::is_control), "{said:?}");
}

/// Uses the `script` utility to run the command in a pseudo-terminal.
#[cfg(target_os = "linux")]
#[test]
fn control_characters_in_note_text_are_escaped_on_a_terminal() {
    let device = Device::new();
    let text = "Boots\u{1b}[1m\u{9b}2J\n\tMap\n";
    device.run(&["new", "trip", "--text", text]);
    let show = format!(
        "'{}' --data '{}' show trip --body",
        program(),
        device.folder().display()
    );
    let mut script = Command::new("script");
    for variable in developer_variables() {
        script.env_remove(variable);
    }
    let output = script
        .args(["--quiet", "--command", &show, "/dev/null"])
        .stdin(Stdio::null())
        .output();
    let output = output.expect("this test needs `script` from util-linux");
    let shown = String::from_utf8_lossy(&output.stdout);
    assert_eq!(shown, "Boots␛[1m�2J\r\n\tMap\r\n");
}

#[test]
fn list_aligns_wide_characters() {
    let device = Device::new();
    device.run(&["new", "kyoto", "--title", "京都への旅"]);
    device.run(&["new", "skye", "--title", "Trip to Skye"]);
    let list = device.run(&["list"]);
    let kyoto = list.lines().nth(1).expect("a line");
    // Each of the five characters is two columns wide.
    assert!(kyoto.starts_with("kyoto  京都への旅       0"), "{list}");
}

#[test]
fn json_flag_prints_command_results_as_json() {
    let device = Device::new();
    let json = |args: &[&str]| -> serde_json::Value {
        serde_json::from_str(&device.run(args)).expect("JSON")
    };
    let made = json(&["new", "trip", "--title", "--json--", "--json"]);
    assert_eq!(made, json!({ "name": "trip" }));
    let set = json(&["set", "trip", "likes", "2", "--json"]);
    assert_eq!(set, json!({ "name": "trip", "likes": 2 }));
    let set = json(&["set", "trip", "meta:days", "7", "--json"]);
    assert_eq!(set["meta"], json!({ "title": "--json--", "days": 7 }));
    let text = device.folder().join("text");
    std::fs::write(&text, "Boots").expect("written");
    let text = text.to_str().expect("UTF-8");
    let edited = json(&["edit", "trip", "--from", text, "--json"]);
    assert_eq!(edited, json!({ "name": "trip", "edits": 1 }));
}

#[test]
fn set_prints_the_stored_value() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let said = device.run(&["set", "trip", "meta:x", "18446744073709551615"]);
    let kept = device.json("trip")["meta"]["x"].to_string();
    assert_eq!(said, format!("trip: x is now {kept}\n"));
}

/// Once a change is saved, the command must exit with success. Otherwise a script would repeat the change.
#[cfg(target_os = "linux")]
#[test]
fn set_command_succeeds_even_if_writing_to_stdout_fails() {
    let device = Device::new();
    device.run(&["new", "trip"]);
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full");
    let output = device
        .command(&["set", "trip", "likes", "1"])
        .stdout(full.expect("the file exists on Linux"))
        .stderr(Stdio::piped())
        .spawn()
        .and_then(std::process::Child::wait_with_output)
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && said.contains("the command succeeded"),
        "{said}"
    );
    assert_eq!(device.json("trip")["likes"], 1);
}
