//! `mirror`: live edits, edits while it is stopped, conflicts and crashes.

use std::fs;
use std::io::Write as _;
use std::time::Duration;

use crate::folders::{scaled, Files};
use crate::support::{until, Device, Relay};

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

fn assert_files(files: &Files, expected: &[(&str, &str)]) {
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
    assert!(b
        .all(".driftwood/trash/")
        .into_values()
        .eq([b"Boots, socks\r\nMap\r\n"]));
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
            (
                "both.md",
                "---\ntags:\n  - b\n---\nRed Boots\nMap of Skye\n",
            ),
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
fn overwritten_text_is_kept_in_the_trash() {
    let (device, files) = mirrored(&[("trip.md", "Boots\n")]);
    device.write("trip", "Boots\nMap\n");
    mirror_once(&device, &files);
    files.write("trip.md", "Red Boots\n");
    mirror_once(&device, &files);
    assert!(files
        .all(".driftwood/trash/")
        .into_values()
        .eq([b"Boots\nMap\n"]));
}

#[test]
fn files_survive_loss_of_the_note_store_or_mirror_state() {
    let (_, files) = mirrored(&[("trip.md", "Boots")]);
    let device = Device::new();
    assert_eq!(mirror_once(&device, &files), "imported trip.md\n");
    files.write(".driftwood/state.json", "{");
    assert!(device
        .fails(1, &["mirror", files.root()])
        .contains("state.json"));
    files.remove(".driftwood/state.json");
    assert_eq!(mirror_once(&device, &files), "");

    files.write("trip.md", b"Caf\xe9");
    device.write("trip", "Boots, map");
    assert!(device
        .fails(1, &["mirror", files.root(), "--once"])
        .contains("not UTF-8"));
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
