//! Changes in a mirrored folder that are no edits: git's, unfinished files, vanished folders and outdated buffers.

use std::fs;
use std::process::Command;

use crate::folders::Files;
use crate::mirror::assert_files;
use crate::support::{Device, Relay, until};

const PLAN: &str = "Book the hall\nOrder the chairs\nHire a band\n";

/// Runs git in a subfolder, and returns whether it has succeeded.
fn try_git(files: &Files, folder: &str, args: &str) -> bool {
    let mut git = Command::new("git");
    git.env_clear()
        .envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
    git.env("GIT_CONFIG_NOSYSTEM", "1")
        .current_dir(files.path(folder));
    git.args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com"]);
    let output = git.args(args.split(' ')).output();
    output.expect("git is installed").status.success()
}

fn git(files: &Files, folder: &str, commands: &[&str]) {
    for args in commands {
        assert!(try_git(files, folder, args), "git {args}");
    }
}

fn once(device: &Device, files: &Files) -> String {
    device.run(&["mirror", files.root(), "--once"])
}

#[test]
fn git_beside_two_live_mirrors_publishes_only_edits() {
    let (relay, a, b) = (Relay::start(), Files::new(), Files::new());
    let (ada, ben) = (Device::new(), Device::new());
    a.write("Plan.md", PLAN);
    git(
        &a,
        "",
        &[
            "init -b main",
            "add .",
            "commit -m plan",
            "checkout -b choir",
        ],
    );
    a.write("Plan.md", PLAN.replace("band", "choir"));
    git(&a, "", &["commit -am choir", "checkout main"]);
    let mut plan = PLAN.replace("band", "pianist");
    a.write("Plan.md", &plan);
    a.write("Budget.md", "Hall 400\n");
    git(&a, "", &["add .", "commit -m budget"]);
    let near = ada.start(&["mirror", a.root(), "--relay", &relay.url()]);
    let _far = ben.start(&["mirror", b.root(), "--relay", &relay.url()]);
    // Once a later edit has arrived, so has everything that the mirror took for an edit before it.
    let check = |mark: &str, plan: &str| {
        a.write(".mark", format!("{mark}\n"));
        a.rename(".mark", "Mark.md");
        until(mark, || {
            b.read("Mark.md").trim() == mark && [&a, &b].map(|it| it.read("Plan.md")) == [plan; 2]
        });
        assert_eq!(b.read("Budget.md"), "Hall 400\n");
        assert!(
            !b.path(".driftwood/trash").exists()
                || b.all(".driftwood/trash/")
                    .keys()
                    .all(|it| it.ends_with("Mark.md"))
        );
    };
    a.write(".git/info/exclude", "Mark.md\n");
    until("the notes arrive", || b.read("Budget.md") == "Hall 400\n");
    check("start", &plan);

    git(&a, "", &["checkout choir"]);
    near.says("back on the mirrored branch");
    git(&a, "", &["checkout main"]);
    assert!(!try_git(&a, "", "rebase choir"));
    near.says("finished a rebase");
    git(&a, "", &["rebase --abort"]);
    check("rebased", &plan);

    plan += "Buy flowers\n";
    b.write("Plan.md", &plan);
    b.write("Music.md", "A waltz\n");
    until("Ben's edits arrive", || {
        a.read("Plan.md") == plan && a.path("Music.md").exists()
    });
    git(&a, "", &["stash --include-untracked"]);
    near.says("stash is popped");
    git(&a, "", &["stash pop"]);
    check("popped", &plan);

    git(&a, "", &["add .", "reset --hard"]);
    until("the note returns", || a.path("Music.md").exists());
    check("reset", &plan);
    assert_eq!(b.read("Music.md"), "A waltz\n");
}

#[test]
fn commits_and_edits_on_an_old_branch_sync_from_a_subfolder_of_a_worktree() {
    let (device, files) = (Device::new(), Files::new());
    files.write("repo/notes/Plan.md", PLAN);
    git(
        &files,
        "repo",
        &[
            "init -b main",
            "add .",
            "commit -m plan",
            "branch old",
            "worktree add -b work ../tree",
        ],
    );
    let root = format!("{}/tree/notes", files.root());
    let mirror = ["mirror", &root, "--once"];
    device.run(&mirror);
    files.write("tree/notes/Plan.md", PLAN.replace("Order the chairs\n", ""));
    files.write("tree/notes/Budget.md", "Hall 400\n");
    git(&files, "tree", &["add .", "commit -m budget"]);
    device.run(&mirror);
    assert_eq!(device.body("Plan"), "Book the hall\nHire a band\n");

    git(&files, "tree", &["checkout old"]);
    files.write("tree/notes/Plan.md", format!("{PLAN}Buy flowers\n"));
    assert!(
        device
            .fails(1, &mirror)
            .contains("git has changed Budget.md")
    );
    git(&files, "tree", &["checkout --force work"]);
    device.run(&mirror);
    for text in [device.body("Plan"), files.read("tree/notes/Plan.md")] {
        assert_eq!(text, "Book the hall\nHire a band\nBuy flowers\n");
    }

    // Changes that a merge brings to the mirrored branch are edits.
    files.write("repo/notes/Menu.md", "Soup\n");
    git(&files, "repo", &["add .", "commit -m menu"]);
    git(
        &files,
        "tree",
        &["merge --no-edit main", "rm -q notes/Budget.md"],
    );
    let output = device.run(&mirror);
    for action in ["unlisted Budget.md", "imported Menu.md"] {
        assert!(output.contains(action), "{output}");
    }
}

/// Returns a mirrored repository with one commit, which has `Plan.md`.
fn repository(plan: &str) -> (Device, Files) {
    let (device, files) = (Device::new(), Files::new());
    files.write("Plan.md", plan);
    git(
        &files,
        "",
        &["init -b main", "add .", "commit -m plan", "branch old"],
    );
    once(&device, &files);
    (device, files)
}

#[test]
fn commit_on_an_older_version_keeps_the_edits_since_then() {
    for commands in [
        &["commit -am flowers", "checkout old"][..],
        &["reset --hard"],
    ] {
        let (device, files) = repository(PLAN);
        let plan = format!("{PLAN}Buy flowers\n");
        device.write("Plan", &plan);
        once(&device, &files);
        git(&files, "", commands);
        files.write("Plan.md", PLAN.replace("hall", "barn"));
        git(&files, "", &["commit -am barn"]);
        let merged = plan.replace("hall", "barn");
        if commands.contains(&"checkout old") {
            let errors = device.fails(1, &["mirror", files.root(), "--once"]);
            assert!(errors.contains("back on the mirrored branch"), "{errors}");
            assert_eq!(device.body("Plan"), merged);
            // Git refuses this if the mirror has written to the file.
            git(&files, "", &["checkout main"]);
        }
        once(&device, &files);
        assert_eq!(device.body("Plan"), merged);
        assert_files(&files, &[("Plan.md", &merged)]);
    }
}

#[test]
fn resolution_of_a_rebase_syncs_beside_uncommitted_changes() {
    let (device, files) = repository(PLAN);
    let at = |place| PLAN.replace("hall", place);
    for (branch, place) in [("checkout old", "barn"), ("checkout main", "tent")] {
        git(&files, "", &[branch]);
        files.write("Plan.md", at(place));
        git(&files, "", &["commit -am place"]);
    }
    once(&device, &files);
    device.write("Plan", &(at("tent") + "Buy flowers\n"));
    once(&device, &files);
    assert!(!try_git(&files, "", "rebase --autostash old"));
    files.write("Plan.md", at("garden"));
    git(
        &files,
        "",
        &["add .", "-c core.editor=true rebase --continue"],
    );
    once(&device, &files);
    assert_eq!(device.body("Plan"), at("garden") + "Buy flowers\n");
}

#[test]
fn unchanged_outdated_buffer_keeps_the_updates_and_a_user_can_take_them_back() {
    let (device, files) = repository(PLAN);
    let mut plan = PLAN.to_owned();
    let marked = format!("\u{feff}{}", PLAN.replace('\n', "\r\n"));
    for (buffer, lines) in [(PLAN, &["Cake\n"][..]), (&marked, &["Wine\n", "Tea\n"])] {
        for line in lines {
            plan += line;
            device.write("Plan", &plan);
            once(&device, &files);
        }
        for _ in 0..2 {
            files.write("Plan.md", buffer);
            once(&device, &files);
            assert_files(&files, &[("Plan.md", &plan)]);
        }
    }
    device.write("Plan", &(plan + "Soup\n"));
    once(&device, &files);
    git(&files, "", &["commit -am food", "checkout old -- Plan.md"]);
    once(&device, &files);
    assert_eq!(device.body("Plan"), PLAN);

    // An edit that has the update shows that the editor has reloaded.
    device.write("Plan", &format!("{PLAN}Soup\n"));
    once(&device, &files);
    let edited = PLAN.replace("hall", "barn");
    for text in [edited.clone() + "Soup\n", edited] {
        files.write(".saved", &text);
        files.rename(".saved", "Plan.md");
        once(&device, &files);
        assert_eq!(device.body("Plan"), text);
    }
}

#[test]
fn untracked_note_from_elsewhere_returns_until_its_deletion_is_repeated() {
    let (device, files) = repository(PLAN);
    for name in ["Menu", "Music", "sub/Wine"] {
        device.run(&["new", name, "--text", name]);
    }
    once(&device, &files);
    git(&files, "", &["clean -f"]);
    assert_eq!(once(&device, &files), "wrote Menu.md\nwrote Music.md\n");
    files.remove("sub/Wine.md");
    assert_eq!(once(&device, &files), "wrote sub/Wine.md\n");
    files.remove("Menu.md");
    assert_eq!(once(&device, &files), "unlisted Menu.md\n");

    device.run(&["new", "Cake", "--text", "Lemon"]);
    once(&device, &files);
    git(&files, "", &["clean -f"]);
    let errors = device.fails(1, &["mirror", files.root(), "--once"]);
    assert!(errors.contains("Cake.md, Music.md"), "{errors}");
}

#[test]
fn git_clean_needs_a_confirmation_and_other_deletions_do_not() {
    let (device, files) = (Device::new(), Files::new());
    let write = |names: [&str; 2]| names.map(|it| files.write(it, format!("About {it}\n")));
    files.write("Plan.md", PLAN);
    write(["Hall.md", "Band.md"]);
    git(&files, "", &["init -b main", "add .", "commit -m plan"]);
    once(&device, &files);
    git(&files, "", &["rm -q Hall.md Band.md", "commit -m fewer"]);
    assert_eq!(once(&device, &files).matches("unlisted").count(), 2);

    write(["Menu.md", "Music.md"]);
    write(["Cake.md", "Wine.md"]);
    once(&device, &files);
    files.remove("Cake.md");
    files.remove("Wine.md");
    assert_eq!(once(&device, &files).matches("unlisted").count(), 2);

    git(&files, "", &["clean -fd"]);
    let mirror = ["mirror", files.root(), "--once", "--allow-mass-deletion"];
    let errors = device.fails(1, &mirror[..3]);
    for part in ["Menu.md, Music.md", "git clean"] {
        assert!(errors.contains(part), "{errors}");
    }
    assert!(device.run(&["list"]).contains("Music"));
    assert_eq!(device.run(&mirror).matches("unlisted").count(), 2);

    // The removal of one note looks like `rm`, and can be undone.
    files.write("Tea.md", "Green\n");
    once(&device, &files);
    git(&files, "", &["clean -f"]);
    assert_eq!(once(&device, &files), "unlisted Tea.md\n");
    device.run(&["set", "Tea", "listed", "yes"]);
    once(&device, &files);
    assert_eq!(files.read("Tea.md"), "Green\n");
}

#[test]
fn file_that_git_brings_back_restores_a_deleted_note_and_doubles_no_renamed_one() {
    let (device, files) = (Device::new(), Files::new());
    files.write("Plan.md", PLAN);
    files.write("Menu.md", "Soup\n");
    files.write("hall.png", "A picture");
    git(&files, "", &["init -b main", "add .", "commit -m plan"]);
    once(&device, &files);
    let plan = format!("{PLAN}Buy flowers\n");
    files.rename("Plan.md", "Party.md");
    files.write("Party.md", &plan);
    files.rename("hall.png", "venue.png");
    files.remove("Menu.md");
    once(&device, &files);

    git(&files, "", &["reset --hard"]);
    let output = once(&device, &files);
    for action in ["trashed Plan.md", "trashed hall.png", "imported Menu.md"] {
        assert!(output.contains(action), "{output}");
    }
    assert_eq!(output.matches("imported").count(), 1, "{output}");
    assert_eq!(device.body("Party"), plan);
    assert_eq!(files.read("venue.png"), "A picture");

    files.write("Plan.md", PLAN);
    assert!(once(&device, &files).contains("imported Plan.md"));
}

#[cfg(target_os = "linux")]
#[test]
fn file_syncs_once_its_writer_has_closed_it() -> std::io::Result<()> {
    use std::io::Write as _;
    let (device, files) = (Device::new(), Files::new());
    files.write("Plan.md", PLAN);
    once(&device, &files);
    let mut writer = fs::File::create(files.path("Plan.md"))?;
    writer.write_all(b"Book the hall\n")?;
    let mirror = device.start(&["mirror", files.root()]);
    mirror.says("open for writing");
    assert_eq!(device.body("Plan"), PLAN);
    drop(writer);
    mirror.prints("merged Plan.md");
    assert_eq!(device.body("Plan"), "Book the hall\n");
    Ok(())
}

#[test]
fn subfolder_that_is_emptied_over_several_runs_stops_the_mirror() {
    let (device, files) = (Device::new(), Files::new());
    let path = |at: usize| format!("{}{at}.md", if at < 8 { "archive/" } else { "" });
    (0..20).for_each(|at| files.write(&path(at), format!("Report {at}\n")));
    once(&device, &files);
    (0..3).for_each(|at| files.remove(&path(at)));
    assert_eq!(once(&device, &files).matches("unlisted").count(), 3);
    (3..6).for_each(|at| files.remove(&path(at)));
    let errors = device.fails(1, &["mirror", files.root(), "--once"]);
    for part in [
        "6 of 8 files",
        "archive/0.md",
        "archive/5.md",
        "--allow-mass-deletion",
    ] {
        assert!(errors.contains(part), "{errors}");
    }
    assert!(device.run(&["list"]).contains("archive/5"));
}

#[test]
fn outdated_buffer_keeps_a_colleagues_line_in_every_encoding() {
    type Encode = fn(&str) -> Vec<u8>;
    let forms: [(&str, Encode); 5] = [
        ("bom.md", |it| format!("\u{feff}{it}").into()),
        ("crlf.md", |it| it.replace('\n', "\r\n").into()),
        ("plain.md", |it| it.into()),
        ("unended.md", |it| it.trim_end().into()),
        ("utf16.md", |it| {
            let text = format!("\u{feff}{}", it.replace('\n', "\r\n"));
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        }),
    ];
    let relay = Relay::start();
    let [ada, ben] = [(); 2].map(|()| (Device::new(), Files::new()));
    let save = |(device, files): &(Device, Files), text: &str| {
        for (path, encode) in &forms {
            files.write(path, encode(text));
        }
        device.run(&["mirror", files.root(), "--once", "--relay", &relay.url()]);
    };
    save(&ada, PLAN);
    save(&ben, PLAN);
    save(&ben, &format!("{PLAN}Buy flowers\n"));
    once(&ada.0, &ada.1);
    // The editor never reloads.
    for hall in ["town hall", "old town hall"] {
        save(&ada, &PLAN.replace("hall", hall));
    }
    once(&ben.0, &ben.1);
    let merged = PLAN.replace("hall", "old town hall") + "Buy flowers\n";
    let expected = forms.map(|(path, encode)| (path.to_owned(), encode(&merged)));
    for (_, files) in [ada, ben] {
        assert_eq!(files.all(""), expected.clone().into());
    }
}

#[test]
fn address_is_remembered_only_once_it_has_worked() {
    let (relay, device, files) = (Relay::start(), Device::new(), Files::new());
    files.write("Plan.md", PLAN);
    device.fails(
        3,
        &[
            "mirror",
            files.root(),
            "--once",
            "--relay",
            &Relay::down().url(),
        ],
    );
    device.run(&["mirror", files.root(), "--once", "--relay", &relay.url()]);
    assert!(files.read(".driftwood/source.json").contains(&relay.url()));
    assert_files(&files, &[("Plan.md", PLAN)]);
}

#[test]
fn notes_do_not_move_to_another_relay_while_their_mirror_runs() {
    let ([old, new], device, files) = (
        [(); 2].map(|()| Relay::start()),
        Device::new(),
        Files::new(),
    );
    files.write("Plan.md", PLAN);
    let mirror = device.start(&["mirror", files.root(), "--relay", &old.url()]);
    mirror.prints("imported");
    let url = new.url();
    let command = ["sync", "--relay", &url, "--new-relay"];
    until("the relay is recorded", || {
        device
            .command(&["sync"])
            .output()
            .is_ok_and(|it| it.status.success())
    });
    assert!(device.fails(1, &command).contains("Stop it"));
    drop(mirror);
    device.run(&command);
}
