//! `mirror`: live edits, edits while it is stopped, conflicts and crashes.

use std::fs;
use std::io::Write as _;
use std::time::Duration;

use driftwood_crdt::{ReplicaId, VersionVector};
use serde_json::json;

use crate::folders::{Files, scaled};
use crate::support::{Device, Relay, until};

fn mirror_once(device: &Device, files: &Files) -> String {
    device.run(&["mirror", files.root(), "--once"])
}

fn mirrored(contents: &[(&str, &str)]) -> (Device, Files) {
    let (device, files) = (Device::new(), Files::new());
    for (path, text) in contents {
        files.write(path, text);
    }
    mirror_once(&device, &files);
    (device, files)
}

pub(crate) fn assert_files(files: &Files, expected: &[(&str, &str)]) {
    let actual: Vec<_> = files
        .all("")
        .into_keys()
        .map(|path| (path.clone(), files.read(&path)))
        .collect();
    assert_eq!(
        actual
            .iter()
            .map(|(path, text)| (&**path, &**text))
            .collect::<Vec<_>>(),
        expected
    );
}

#[test]
fn file_changes_sync_to_a_mirrored_folder_on_another_device() {
    let relay = Relay::start();
    let [(here, a), (there, b)] = [(); 2].map(|()| (Device::new(), Files::new()));
    let _near = here.start(&["mirror", a.root(), "--relay", &relay.url()]);
    let far = there.start(&["mirror", b.root(), "--relay", &relay.url()]);
    let arrives = |files: &Files, path, text| until(text, || files.read(path) == text);
    a.write("trip.md", "Boots\r\nMap\r\n");
    arrives(&b, "trip.md", "Boots\r\nMap\r\n");
    assert!(here.fails(1, &["mirror", a.root()]).contains("is running"));

    let watch = here.start(&["watch", "trip"]);
    watch.says("watching");
    b.write("trip.md.tmp", "Boots, socks\r\nMap\r\n");
    b.rename("trip.md.tmp", "trip.md");
    watch.prints("Boots{+, socks+}");
    arrives(&a, "trip.md", "Boots, socks\r\nMap\r\n");

    a.rename("trip.md", "skye.md");
    far.prints("moved trip.md -> skye.md");
    a.remove("skye.md");
    far.prints("trashed skye.md");
    assert_files(&b, &[]);
    assert!(
        b.all(".driftwood/trash/")
            .into_values()
            .eq([b"Boots, socks\r\nMap\r\n"])
    );
    there.run(&["set", "skye", "listed", "yes"]);
    arrives(&a, "skye.md", "Boots, socks\r\nMap\r\n");
}

#[test]
fn file_and_note_edits_made_while_mirror_is_stopped_are_merged() {
    let (device, files) = mirrored(&[
        ("both.md", "---\ntags: [a]\n---\nBoots\nMap\n"),
        ("deleted.md", "one"),
        ("moved.md", "Take the early ferry\n"),
        ("unlisted.md", "two"),
        ("x.md", "x"),
        ("y.md", "y"),
    ]);
    files.write("both.md", "---\ntags: [a, b]\n---\nRed Boots\nMap\n");
    device.write("both", "Boots\nMap of Skye\n");
    device.run(&["set", "both", "tag:remove", "a"]);
    files.remove("deleted.md");
    device.write("deleted", "one, edited");
    files.remove("moved.md");
    files.write("sub/ferry.md", "Take the early ferry\nat six\n");
    device.write("moved", "Plan\nTake the early ferry\n");
    files.write("unlisted.md", "two, edited");
    device.run(&["set", "unlisted", "listed", "no"]);
    files.write("new.md", "file");
    device.run(&["new", "new", "--text", "note"]);
    for (from, to) in [("x", "z"), ("y", "x"), ("z", "y")] {
        device.run(&["rename", from, to]);
    }
    mirror_once(&device, &files);
    assert_files(
        &files,
        &[
            ("both.md", "---\ntags: [b]\n---\nRed Boots\nMap of Skye\n"),
            ("deleted.md", "one, edited"),
            ("new (conflict).md", "file"),
            ("new.md", "note"),
            ("sub/ferry.md", "Plan\nTake the early ferry\nat six\n"),
            ("unlisted.md", "two, edited"),
            ("x.md", "y"),
            ("y.md", "x"),
        ],
    );
    assert_eq!(mirror_once(&device, &files), "");
    assert_eq!(
        device.run(&["export", files.root()]),
        "0 files created, 8 unchanged\n"
    );
}

#[test]
fn file_edited_offline_survives_deletion_on_another_device() {
    let relay = Relay::start();
    let [(here, a), (there, b)] = [(); 2].map(|()| mirrored(&[("trip.md", "Boots\n")]));
    here.run(&["sync", "--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);
    a.remove("trip.md");
    assert_eq!(mirror_once(&here, &a), "unlisted trip.md\n");
    b.write("trip.md", "Boots\nMap\n");
    there.fails(
        3,
        &[
            "mirror",
            b.root(),
            "--once",
            "--relay",
            &format!("{}/offline", relay.url()),
        ],
    );
    for (device, files) in [(&there, &b), (&here, &a)] {
        mirror_once(device, files);
        assert_files(files, &[("trip.md", "Boots\nMap\n")]);
    }
}

#[test]
fn text_that_a_save_removes_right_after_it_arrived_is_kept() {
    let (device, files) = mirrored(&[("trip.md", "Boots\n")]);
    let overwrite_update = |update, saved| {
        device.write("trip", update);
        mirror_once(&device, &files);
        files.write("trip.md", saved);
        mirror_once(&device, &files)
    };
    // This save has a part of the update, so the editor has reloaded the file.
    let output = overwrite_update("Boots\nMap\nTent\n", "Boots\nTent\n");
    assert!(output.starts_with("kept trip.md -> .driftwood/trash/"));
    assert_eq!(device.body("trip"), "Boots\nTent\n");
    assert!(
        files
            .all(".driftwood/trash/")
            .into_values()
            .eq([b"Boots\nMap\nTent\n"])
    );

    // This save has none of it, as one from an editor that has not reloaded the file would.
    overwrite_update("Boots\nTent\nMap\n", "Red Boots\nTent\n");
    assert_files(&files, &[("trip.md", "Red Boots\nTent\nMap\n")]);
}

#[test]
fn files_survive_loss_of_the_note_store_or_mirror_state() {
    let (_, files) = mirrored(&[("trip.md", "Boots")]);
    let device = Device::new();
    assert_eq!(mirror_once(&device, &files), "imported trip.md\n");
    files.write(".driftwood/state.json", "{");
    assert!(
        device
            .fails(1, &["mirror", files.root()])
            .contains("state.json")
    );
    files.remove(".driftwood/state.json");
    assert_eq!(mirror_once(&device, &files), "");

    files.write("trip.md", b"Caf\xe9");
    device.write("trip", "Boots, map");
    assert!(
        device
            .fails(1, &["mirror", files.root(), "--once"])
            .contains("not UTF-8")
    );
    assert_eq!(files.all("")["trip.md"], b"Caf\xe9");

    let mirror = device.start(&["mirror", files.root()]);
    mirror.says("not UTF-8");
    fs::remove_dir_all(files.root()).expect("removable");
    assert_eq!(mirror.ends(), Some(1));
    assert!(device.run(&["list"]).contains("trip"));
}

#[test]
fn killing_the_mirror_process_neither_loses_nor_duplicates_edits() {
    let (device, files) = mirrored(&[("log.md", "start\n")]);
    let (mut random, mut expected) = (7u64, vec!["start".to_owned()]);
    let state = || fs::read(files.path(".driftwood/state.json")).expect("readable");
    for round in 0..scaled(12, 200) {
        let [in_file, in_note, in_new] =
            ["file", "note", "new"].map(|side| format!("{side}-{round}"));
        let mut file = fs::File::options()
            .append(true)
            .open(files.path("log.md"))
            .expect("the file exists");
        writeln!(file, "{in_file}").expect("writable");
        drop(file);
        device.write("log", &format!("{in_note}\n{}", device.body("log")));
        files.write(&format!("{in_new}.md"), format!("{in_new}\n"));
        expected.extend([in_file, in_note, in_new]);

        // Kill the process shortly after it records its first merge, when a crash is most likely to lose or repeat an edit.
        let mirror = device.start(&["mirror", files.root()]);
        mirror.says("mirroring");
        let before = state();
        for _ in (0..2_000).take_while(|_| state() == before) {
            std::thread::sleep(Duration::from_millis(1));
        }
        random = random * 48_271 % 2_147_483_647;
        std::thread::sleep(Duration::from_micros((random % 200_000) >> (round % 8)));
        drop(mirror);
    }
    mirror_once(&device, &files);
    let text: String = files.all("").keys().map(|path| files.read(path)).collect();
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    expected.sort();
    assert_eq!(lines, expected);
    assert_eq!(device.body("log"), files.read("log.md"));
}

/// Two computers whose folders both have these files.
fn two_mirrors(relay: &Relay, contents: &[(&str, &str)]) -> [(Device, Files); 2] {
    let computers = [mirrored(contents), (Device::new(), Files::new())];
    for (device, files) in &computers {
        device.run(&["mirror", files.root(), "--once", "--relay", &relay.url()]);
    }
    computers
}

/// Runs the first mirror, the second, and the first again, and checks both folders.
fn assert_converged(computers: &[(Device, Files); 2], expected: &[(&str, &str)]) {
    for (device, files) in [&computers[0], &computers[1], &computers[0]] {
        mirror_once(device, files);
    }
    for (_, files) in computers {
        assert_files(files, expected);
    }
}

#[test]
fn changes_made_offline_stay_in_their_files_and_merge_after_syncing() {
    let mut relay = Relay::start();
    let computers = two_mirrors(&relay, &[("shop.md", "- [ ] milk\n- [ ] eggs\n")]);
    relay.stop();
    for ((device, files), name) in computers.iter().zip(["rent", "cake"]) {
        files.write("shop.md", "- [x] milk\n- [ ] eggs\n");
        files.write("Untitled.md", name);
        let errors = device.fails(3, &["mirror", files.root(), "--once"]);
        assert!(errors.contains("stay in their files"), "{errors}");
        assert_eq!(device.body("shop"), "- [ ] milk\n- [ ] eggs\n");
        files.rename("Untitled.md", &format!("{name}.md"));
    }
    let _relay = relay.restarted();
    assert_converged(
        &computers,
        &[
            ("cake.md", "cake"),
            ("rent.md", "rent"),
            ("shop.md", "- [x] milk\n- [ ] eggs\n"),
        ],
    );
    let documents = computers[0].0.run(&["list", "--all"]);
    assert!(!documents.contains('~'), "{documents}");
}

#[test]
fn overlapping_edits_leave_a_reported_conflict_copy() {
    let (device, files) = mirrored(&[("plan.md", "Meet at six\n")]);
    device.write("plan", "Meet at nine\n");
    files.write("plan.md", "Meet at five\n");
    let errors = device.fails(0, &["mirror", files.root(), "--once"]);
    assert!(
        errors.contains("compare it with plan (conflict).md"),
        "{errors}"
    );
    assert_files(
        &files,
        &[
            ("plan (conflict).md", "Meet at five\n"),
            ("plan.md", "Meet at nine\n"),
        ],
    );
}

#[test]
fn edit_follows_a_moved_file_whose_name_is_reused() {
    let relay = Relay::start();
    let computers = two_mirrors(&relay, &[("todo.md", "- [ ] paint\n")]);
    computers[0].1.rename("todo.md", "may.md");
    computers[0].1.write("todo.md", "- [ ] fly\n");
    computers[1].1.write("todo.md", "- [x] paint\n");
    assert_converged(
        &computers,
        &[("may.md", "- [x] paint\n"), ("todo.md", "- [ ] fly\n")],
    );
}

#[cfg(target_os = "linux")]
#[test]
fn composed_and_decomposed_names_are_one_note() {
    let (device, composed) = mirrored(&[("caf\u{e9}.md", "Open\n")]);
    let decomposed = Files::new();
    decomposed.write("cafe\u{301}.md", "Open\n");
    assert_eq!(mirror_once(&device, &decomposed), "");
    decomposed.write("cafe\u{301}.md", "Open until ten\n");
    for (files, path) in [(&decomposed, "cafe\u{301}.md"), (&composed, "caf\u{e9}.md")] {
        mirror_once(&device, files);
        assert_files(files, &[(path, "Open until ten\n")]);
    }
}

#[test]
fn losing_most_files_stops_the_mirror_until_it_is_confirmed() {
    let paths = ["a.md", "b.md", "c.md", "d.md", "e.md", "f.md"];
    let (device, files) = mirrored(&paths.map(|path| (path, path)));
    let remove_most = || paths[1..].iter().for_each(|path| files.remove(path));
    remove_most();
    for once in [&["--once"][..], &[]] {
        let errors = device.fails(1, &[&["mirror", files.root()], once].concat());
        assert!(
            errors.contains("5 of 6 files") && errors.contains("--allow-mass-deletion"),
            "{errors}"
        );
    }
    files.remove(".driftwood/state.json");
    mirror_once(&device, &files);
    assert_files(&files, &paths.map(|path| (path, path)));

    remove_most();
    let output = device.run(&["mirror", files.root(), "--once", "--allow-mass-deletion"]);
    assert_eq!(output.matches("unlisted").count(), 5);
}

#[test]
fn pictures_travel_as_attachments_and_follow_renames() {
    let relay = Relay::start();
    let computers = two_mirrors(&relay, &[("map.png", "first"), ("old.pdf", "old")]);
    let [(_, a), (_, b)] = &computers;
    assert_files(b, &[("map.png", "first"), ("old.pdf", "old")]);
    a.rename("map.png", "skye.png");
    a.remove("old.pdf");
    b.write("map.png", "second");
    assert_converged(&computers, &[("skye.png", "second")]);
    assert!(a.all(".driftwood/trash/").into_values().eq([b"first"]));

    a.write("skye.png", "third");
    b.write("skye.png", "fourth");
    assert_converged(
        &computers,
        &[("skye (conflict).png", "fourth"), ("skye.png", "third")],
    );
}

#[test]
fn ignored_paths_are_reported_and_neither_synced_nor_deleted() {
    let (device, files) = mirrored(&[("drafts/old.md", "old"), ("trip.md", "Boots")]);
    files.write(".driftwoodignore", "drafts/\n*.mov\n!keep.mov\n");
    for path in ["drafts/new.md", "big.mov", "keep.mov", "trip.md~"] {
        files.write(path, path);
    }
    device.run(&["new", "drafts/remote", "--text", "remote"]);
    let output = device
        .command(&["mirror", files.root(), "--once"])
        .output()
        .expect("it starts");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "imported keep.mov\n"
    );
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("big.mov, drafts, trip.md~"), "{errors}");
    assert!(device.run(&["list"]).contains("drafts/old"));
    assert!(!files.path("drafts/remote.md").exists());
}

#[test]
fn polling_finds_changes_without_notifications() {
    let (device, files) = mirrored(&[("trip.md", "Boots\n")]);
    let mirror = device.start(&["mirror", files.root(), "--poll"]);
    for text in ["Red Boots\n", "Red Boots\nMap\n"] {
        files.write("trip.md", text);
        mirror.prints("merged trip.md");
        assert_eq!(device.body("trip"), text);
    }
}

#[test]
fn state_of_format_1_still_provides_the_merge_base() {
    let (device, files) = mirrored(&[("trip.md", "Boots\nMap\n")]);
    let state: serde_json::Value =
        serde_json::from_str(&files.read(".driftwood/state.json")).expect("JSON");
    let entry = &state["entries"]["trip"];
    let entry = json!({ "path": "trip.md", "base": entry["base"], "is_from_note": false, "version": entry["version"] });
    let state = json!({ "format": 1, "entries": { "trip": entry }, "merges": {}, "writes": {} });
    files.write(".driftwood/state.json", state.to_string());
    files.write(".driftwood/trash/1000/old.md", "old");
    files.write("trip.md", "Red Boots\nMap\n");
    device.write("trip", "Boots\nMap\nTent\n");
    device.run(&["rename", "trip", "skye"]);
    mirror_once(&device, &files);
    assert_files(&files, &[("skye.md", "Red Boots\nMap\nTent\n")]);
    assert_eq!(files.read(".driftwood/trash/1000/old.md"), "old");
}

#[test]
fn deleting_a_file_that_exceeds_a_quota_makes_the_mirror_succeed_again() {
    let mut relay = Relay::start();
    relay.options.quota = vec!["inbox/:documents=1".into()];
    let relay = relay.restarted();
    let [(device, files), _] = two_mirrors(&relay, &[("inbox/first.md", "fits")]);
    files.write("inbox/second.md", "one too many");
    assert!(
        device
            .fails(1, &["mirror", files.root(), "--once"])
            .contains("QUOTA")
    );
    files.remove("inbox/second.md");
    assert_eq!(mirror_once(&device, &files), "unlisted inbox/second.md\n");
}

/// Two computers that have synced a note, and then stored these edits of it without a relay, so that the edits cross.
fn crossed(relay: &Relay, base: &str, edits: [&str; 2]) -> [(Device, Files); 2] {
    let computers = [(); 2].map(|()| mirrored(&[("plan.md", base)]));
    for ((_, files), edit) in computers.iter().zip(edits) {
        files.write("plan.md", edit);
    }
    for (device, files) in &computers {
        mirror_once(device, files);
    }
    for (device, files) in &computers {
        device.run(&["mirror", files.root(), "--once", "--relay", &relay.url()]);
    }
    computers
}

#[test]
fn edits_that_cross_get_the_three_way_merge() {
    let edits = ["[x] pay\nDue 05-10\nKeys\n", "[x] pay\nDue 05-31\nKeys\n"];
    let relay = Relay::start();
    let computers = crossed(&relay, "[ ] pay\nDue 05-10\n", edits);
    assert_converged(&computers, &[("plan.md", edits[1])]);
    assert_eq!(computers[0].0.body("plan"), edits[1]);

    let edits = ["Due 05-31\n", "Due 06-10\n"];
    let relay = Relay::start();
    let computers = crossed(&relay, "Due 05-10\n", edits);
    let note = computers[1].0.body("plan");
    let copy = edits[usize::from(note == edits[0])];
    assert!(edits.contains(&&*note), "{note}");
    assert_converged(
        &computers,
        &[("plan (conflict).md", copy), ("plan.md", &note)],
    );
}

#[test]
fn conflict_copy_is_made_once_and_can_be_moved_over_its_note() {
    let relay = Relay::start();
    let computers = two_mirrors(&relay, &[("party.md", "In the hall\n\nAt six\n")]);
    let [(here, a), (there, b)] = &computers;
    let (third, c) = (Device::new(), Files::new());
    third.run(&["mirror", c.root(), "--once", "--relay", &relay.url()]);
    let [garden, cellar] = ["garden", "cellar"].map(|it| format!("In the {it}\n\nAt six\n"));
    for (device, files, text) in [
        (&third, &c, &garden),
        (here, a, &cellar),
        (there, b, &cellar),
    ] {
        files.write("party.md", text);
        mirror_once(device, files);
    }
    assert_converged(
        &computers,
        &[("party (conflict).md", &cellar), ("party.md", &garden)],
    );

    a.rename("party (conflict).md", "party.md");
    b.write("party.md", format!("{garden}Bring a coat\n"));
    assert_converged(
        &computers,
        &[("party.md", &format!("{cellar}Bring a coat\n"))],
    );
}

#[test]
fn file_makes_way_for_a_folder_of_the_same_name() {
    let relay = Relay::start();
    let computers = two_mirrors(&relay, &[("recipes", "list")]);
    let (_, files) = &computers[1];
    let (third, other) = mirrored(&[("recipes/soup.md", "Leeks")]);
    assert_files(files, &[("recipes", "list")]);
    third.run(&["mirror", other.root(), "--once", "--relay", &relay.url()]);
    let expected = [("recipes/soup.md", "Leeks"), ("recipes~2", "list")];
    assert_converged(&computers, &expected);
    assert_files(&other, &expected);
}

#[test]
fn file_becomes_a_folder_and_a_file_again() {
    let relay = Relay::start();
    let computers = two_mirrors(&relay, &[("Inbox", "loose ends"), ("Old", "gone")]);
    let (_, files) = &computers[0];
    files.rename("Inbox", "aside");
    files.write("Inbox/Monday.md", "Call the bank");
    files.rename("aside", "Inbox/old.txt");
    files.remove("Old");
    files.write("Old/new.md", "New");
    let folders = [
        ("Inbox/Monday.md", "Call the bank"),
        ("Inbox/old.txt", "loose ends"),
        ("Old/new.md", "New"),
    ];
    assert_converged(&computers, &folders);

    files.rename("Inbox/old.txt", "aside");
    fs::remove_dir_all(files.path("Inbox")).expect("the folder exists");
    files.rename("aside", "Inbox");
    assert_converged(&computers, &[("Inbox", "loose ends"), folders[2]]);
}

#[test]
fn file_that_cannot_be_written_fails_the_run() {
    let relay = Relay::start();
    let [(here, a), (there, b)] = two_mirrors(&relay, &[]);
    a.write("Inbox", "loose ends");
    mirror_once(&here, &a);
    b.write("Inbox/.hidden", "");
    assert!(
        there
            .fails(1, &["mirror", b.root(), "--once"])
            .contains("Inbox: skipped")
    );
}

#[test]
fn second_rename_of_a_note_gives_way_and_keeps_its_edits_apart() {
    let relay = Relay::start();
    let notes = [("Untitled.md", "# Untitled\n"), ("plan.md", "Some ideas\n")];
    let computers = two_mirrors(&relay, &notes);
    for ((_, files), names) in computers.iter().zip([["Trip", "Skye"], ["Budget", "Rent"]]) {
        for ((path, text), name) in notes.into_iter().zip(names) {
            files.rename(path, &format!("{name}.md"));
            files.write(&format!("{name}.md"), format!("{text}{name}\n"));
        }
    }
    assert_converged(
        &computers,
        &[
            ("Budget.md", "# Untitled\nBudget\n"),
            ("Rent (conflict).md", "Some ideas\nRent\n"),
            ("Skye.md", "Some ideas\nSkye\n"),
            ("Trip.md", "# Untitled\nTrip\n"),
        ],
    );
}

#[test]
fn guessed_rename_is_withdrawn_when_the_old_path_returns() {
    let mut relay = Relay::start();
    let tide = "The tide turns twice a day along this coast\n";
    let trip = format!("Leave on Friday\n{tide}Pack boots\n");
    let computers = two_mirrors(&relay, &[("trip.md", &trip)]);
    let [(_, a), (there, b)] = &computers;
    b.write("quotes.md", tide);
    b.rename("trip.md", "trip.md~");
    relay.stop();
    there.fails(3, &["mirror", b.root(), "--once"]);
    let _relay = relay.restarted();
    b.write("trip.md", format!("{trip}Book the ferry\n"));
    b.remove("trip.md~");
    let trip = trip.replace("Friday", "Monday");
    a.write("trip.md", &trip);
    assert_converged(
        &computers,
        &[
            ("quotes.md", tide),
            ("trip.md", &format!("{trip}Book the ferry\n")),
        ],
    );
}

#[test]
fn unconfirmed_edit_in_a_state_of_format_2_is_kept_if_the_note_lacks_it() {
    let (device, files) = mirrored(&[("trip.md", "Due 06-10\n")]);
    let mut state: serde_json::Value =
        serde_json::from_str(&files.read(".driftwood/state.json")).expect("JSON");
    let entry = state["entries"]["trip"].clone();
    let version: Vec<(u64, u64)> = serde_json::from_value(entry["version"].clone()).expect("pairs");
    let version = version
        .into_iter()
        .map(|(id, seq)| (ReplicaId::new(id), seq));
    let after = version.collect::<VersionVector>().encode();
    let edit = json!({ "before": VersionVector::new().encode(), "after": after, "lines": [] });
    state["format"] = json!(2);
    state["unconfirmed"] =
        json!({ "trip": { "path": "trip.md", "base": entry["base"], "edit": edit } });
    files.write(".driftwood/state.json", state.to_string());
    device.write("trip", "Due 06-31\n");
    mirror_once(&device, &files);
    assert_files(
        &files,
        &[
            ("trip (conflict).md", "Due 06-10\n"),
            ("trip.md", "Due 06-31\n"),
        ],
    );
}
