//! Notes stay with their own folder and their own relay.

use std::fs;

use crate::folders::Files;
use crate::mirror::assert_files;
use crate::proxy::Proxy;
use crate::support::{Device, Relay};

const DIARY: (&str, &str) = ("Diary.md", "Private");
const AGENDA: (&str, &str) = ("Agenda.md", "Budget");

fn folder_with((path, text): (&str, &str)) -> Files {
    let files = Files::new();
    files.write(path, text);
    files
}

fn mirror(device: &Device, files: &Files, options: &[&str]) {
    device.run(&[&["mirror", files.root(), "--once"], options].concat());
}

fn refusal(device: &Device, files: &Files, options: &[&str]) -> String {
    device.fails(1, &[&["mirror", files.root(), "--once"], options].concat())
}

/// Returns the folder that a new computer gets with these options.
fn download(options: &[&str]) -> Files {
    let files = Files::new();
    mirror(&Device::new(), &files, options);
    files
}

#[test]
fn each_folder_keeps_its_own_notes_and_relay() {
    let relays = [(); 2].map(|()| Relay::start());
    let [home, team] = relays.each_ref().map(Relay::url);
    let (device, private, work) = (Device::new(), folder_with(DIARY), folder_with(AGENDA));
    mirror(&device, &private, &["--relay", &home]);
    assert!(refusal(&device, &work, &[]).contains("pass --relay"));
    let alias = Proxy::start(&relays[0]);
    for url in [&home, &alias.url] {
        assert!(refusal(&device, &work, &["--relay", url]).contains("would mix these notes"));
    }
    mirror(&device, &work, &["--relay", &team]);
    assert!(
        refusal(&device, &work, &["--relay", &home, "--new-relay"])
            .contains("would mix these notes")
    );

    device.run(&["--folder", work.root(), "new", "Todo", "--text", "Rent"]);
    for files in [&private, &work] {
        mirror(&device, files, &[]);
    }
    assert_files(&private, &[DIARY]);
    assert_files(&download(&["--relay", &home]), &[DIARY]);
    assert_files(
        &download(&["--relay", &team]),
        &[AGENDA, ("Todo.md", "Rent")],
    );

    // The folders still know their relays, in whichever order they come to a new data folder.
    fs::remove_dir_all(device.folder()).expect("the data folder exists");
    let other = folder_with(("Other.md", "Other"));
    mirror(&device, &other, &["--relay", &team]);
    assert!(refusal(&Device::new(), &private, &["--relay", &team]).contains("--new-relay"));
    mirror(&device, &private, &[]);
    assert_files(&private, &[DIARY]);
    assert_eq!(download(&["--relay", &team]).read(DIARY.0), "");
}

#[test]
fn notes_without_a_relay_stay_out_of_a_new_folder() {
    let (relay, device, work) = (Relay::start(), Device::new(), folder_with(AGENDA));
    device.run(&["new", "Diary", "--text", "Private"]);
    mirror(&device, &work, &["--relay", &relay.url()]);
    assert_files(&download(&["--relay", &relay.url()]), &[AGENDA]);
}

#[test]
fn prefixes_let_two_folders_share_a_relay() {
    let (relay, device) = (Relay::start(), Device::new());
    let url = relay.url();
    let folders = [("home/", DIARY), ("work/", AGENDA)].map(|(prefix, note)| {
        let (files, options) = (folder_with(note), ["--relay", &url, "--prefix", prefix]);
        mirror(&device, &files, &options);
        assert_files(&download(&options), &[note]);
        files
    });
    let work = folders[1].root();
    device.run(&["--folder", work, "rename", "Agenda", "Plan"]);
    mirror(&device, &folders[1], &[]);
    assert_files(&folders[1], &[("Plan.md", AGENDA.1)]);
    let reader = Device::new();
    reader.run(&["sync", "work/Agenda", "--relay", &url]);
    assert_eq!(reader.body("work/Agenda"), AGENDA.1);
    let refusal = device.fails(1, &["mirror", work, "--prefix", "home/"]);
    assert!(refusal.contains("`work/`"), "{refusal}");
}

#[test]
fn another_relay_needs_a_confirmation_but_another_address_does_not() {
    let [home, team] = [(); 2].map(|()| Relay::start());
    let (device, private, url) = (Device::new(), folder_with(DIARY), team.url());
    mirror(&device, &private, &["--relay", &home.url()]);
    for command in [
        &["sync"][..],
        &["sync", "Diary"],
        &["watch", "Diary"],
        &["log", "Diary"],
        &["mirror", private.root()],
    ] {
        let refusal = device.fails(1, &[command, &["--relay", &url]].concat());
        assert!(refusal.contains("--new-relay"), "{refusal}");
    }
    device.fails(3, &["sync", "--relay", &Relay::down().url()]);
    assert_files(&download(&["--relay", &url]), &[]);

    let proxy = Proxy::start(&home);
    mirror(&device, &private, &["--relay", &proxy.url]);
    mirror(&device, &private, &["--relay", &url, "--new-relay"]);
    assert_files(&download(&["--relay", &url]), &[DIARY]);
}

#[test]
fn folder_follows_a_move_by_another_command_but_not_a_failed_one() {
    let [old, new] = [(); 2].map(|()| Relay::start());
    let (device, private) = (Device::new(), folder_with(DIARY));
    mirror(&device, &private, &["--relay", &old.url()]);
    device.run(&["sync", "--relay", &new.url(), "--new-relay"]);
    let typo = Relay::down().url();
    device.fails(
        3,
        &[
            "mirror",
            private.root(),
            "--once",
            "--relay",
            &typo,
            "--new-relay",
        ],
    );
    private.write(AGENDA.0, AGENDA.1);
    mirror(&device, &private, &[]);
    assert_files(&download(&["--relay", &new.url()]), &[AGENDA, DIARY]);
    assert_files(&download(&["--relay", &old.url()]), &[DIARY]);
}

#[test]
fn nested_folders_and_prefixes_are_refused() {
    let (relay, device) = (Relay::start(), Device::new());
    let (url, private) = (relay.url(), folder_with(("team/Salary.md", "Private")));
    mirror(&device, &private, &["--relay", &url]);
    let options = ["--relay", &url, "--prefix", "team/"];
    assert!(refusal(&device, &Files::new(), &options).contains("also has the notes in"));
    let inner = format!("{}/work", private.root());
    let command = [
        "mirror", &inner, "--once", "--relay", &url, "--prefix", "work/",
    ];
    assert!(device.fails(1, &command).contains("is inside"));
}

#[test]
fn other_commands_cannot_mix_two_folders() {
    let (relay, device) = (Relay::start(), Device::new());
    let (url, private, work) = (relay.url(), folder_with(DIARY), folder_with(AGENDA));
    mirror(&device, &private, &[]);
    mirror(&device, &work, &["--relay", &url]);
    assert!(
        device
            .fails(1, &["sync", "--relay", &url])
            .contains("would mix these notes")
    );
    let elsewhere = Device::new().fails(1, &["--folder", private.root(), "list"]);
    assert!(elsewhere.contains("mirror it once"), "{elsewhere}");
}

#[test]
fn folder_without_its_state_finds_only_its_own_relay_again() {
    let [home, team] = [(); 2].map(|()| Relay::start());
    let (device, private) = (Device::new(), folder_with(DIARY));
    mirror(&device, &private, &["--relay", &home.url()]);
    fs::remove_dir_all(private.path(".driftwood")).expect("the folder exists");
    assert!(refusal(&device, &private, &[]).contains("pass --relay"));
    assert!(refusal(&device, &private, &["--relay", &team.url()]).contains("--new-relay"));
    mirror(&device, &private, &["--relay", &home.url()]);
    assert_files(&private, &[DIARY]);
}
