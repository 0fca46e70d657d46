//! `driftwood edit` with editors that are small shell scripts.
#![cfg(unix)]

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use crate::support::{Device, program, until};

/// Runs `driftwood edit trip` with this script as the editor; `$1` is the draft.
fn edit(device: &Device, script: &str) -> std::process::Output {
    let path: PathBuf = device.folder().join("editor.sh");
    fs::write(&path, script).expect("written");
    device
        .command(&["edit", "trip"])
        .env("EDITOR", format!("sh '{}'", path.display()))
        .env("DRIFTWOOD", program())
        .env("FOLDER", device.folder())
        .output()
        .expect("it starts")
}

fn drafts(device: &Device) -> Vec<PathBuf> {
    let entries = fs::read_dir(device.folder().join("drafts")).expect("the drafts' folder");
    entries
        .map(|entry| entry.expect("readable").path())
        .collect()
}

#[test]
fn concurrent_edit_merges_with_changes_from_the_external_editor() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots\nMap\nTent\n"]);
    // While the editor is open, another command changes the first and the last line.
    let output = edit(
        &device,
        "printf 'Boots and socks\\nMap\\nTents\\n' > \"$FOLDER/other\"\n\
         \"$DRIFTWOOD\" --data \"$FOLDER\" edit trip --from \"$FOLDER/other\" || exit 1\n\
         printf 'Boots\\nMap of Skye\\nTent!\\n' > \"$1\"\n",
    );
    assert!(output.status.success(), "{output:?}");
    let body = device.body("trip");
    let lines: Vec<&str> = body.lines().collect();
    assert_eq!(lines[..2], ["Boots and socks", "Map of Skye"]);
    assert!(["Tents!", "Tent!s"].contains(&lines[2]), "{body}");
    assert!(drafts(&device).is_empty());
}

#[test]
fn draft_file_is_kept_if_the_note_is_deleted_during_editing() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let output = edit(
        &device,
        "\"$DRIFTWOOD\" --data \"$FOLDER\" forget trip --unsynced || exit 1\necho 'Boots, map' > \"$1\"\n",
    );
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("was deleted from this device"), "{errors}");
    assert_eq!(drafts(&device).len(), 1);
    let shown = device.fails(1, &["show", "trip"]);
    assert!(!shown.contains("damaged"), "{shown}");
}

#[test]
fn edit_command_stores_only_the_changed_characters() {
    let device = Device::new();
    let text = "a line that stays as it is\n".repeat(200);
    device.run(&["new", "trip", "--text", &text]);
    let unsynced = |device: &Device| {
        let list = device.run(&["list", "--json"]);
        let list: serde_json::Value = serde_json::from_str(&list).expect("JSON");
        list[0]["unsynced"].as_u64().expect("a number")
    };
    let before = unsynced(&device);
    device.write("trip", &text.replacen("stays", "remains", 1));
    let changes = unsynced(&device) - before;
    assert!(changes <= "staysremains".len() as u64, "{changes} changes");
}

#[test]
fn editor_failure_leaves_the_note_unchanged_and_keeps_the_draft_file() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let output = edit(&device, "echo 'half a thought' > \"$1\"\nexit 3\n");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert_eq!(device.body("trip"), "Boots");
    let [draft] = &drafts(&device)[..] else {
        panic!("one draft is kept");
    };
    assert!(errors.contains(&draft.display().to_string()), "{errors}");
    assert!(errors.contains("$EDITOR"), "{errors}");
    assert_eq!(
        fs::read_to_string(draft).expect("readable"),
        "half a thought\n"
    );
}

#[test]
fn saving_unchanged_text_does_not_add_a_trailing_newline() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let output = edit(&device, "cat \"$1\" > \"$1.new\" && mv \"$1.new\" \"$1\"\n");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("nothing changed"),
        "{output:?}"
    );
    assert_eq!(device.body("trip"), "Boots");
}

#[test]
fn ctrl_c_interrupts_only_the_external_editor() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let script = device.folder().join("editor.sh");
    // Like `ed` and `vi`, this editor handles Ctrl-C itself.
    let text = "trap 'echo yes > \"$FOLDER/caught\"' INT\n\
        echo yes > \"$FOLDER/ready\"\n\
        until test -e \"$FOLDER/caught\"; do sleep 0.05; done\n\
        echo 'Boots, map' > \"$1\"\n";
    fs::write(&script, text).expect("written");
    let mut child = device
        .command(&["edit", "trip"])
        .env("EDITOR", format!("sh '{}'", script.display()))
        .env("FOLDER", device.folder())
        .process_group(0)
        .spawn()
        .expect("it starts");
    until("the editor is open", || {
        device.folder().join("ready").exists()
    });
    // A terminal sends SIGINT to the whole foreground process group.
    let group = format!("-{}", child.id());
    let sent = Command::new("kill").args(["-INT", "--", &group]).status();
    assert!(sent.expect("kill starts").success());
    assert!(child.wait().expect("it ends").success());
    assert_eq!(device.body("trip"), "Boots, map");
}

#[test]
fn draft_file_deleted_by_the_editor_is_reported() {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "Boots"]);
    let output = edit(&device, "rm \"$1\"\n");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("left no draft"), "{errors}");
}
