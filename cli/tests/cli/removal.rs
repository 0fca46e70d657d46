//! Mirrored content that is removed elsewhere: deleted, discarded, erased, purged or lost by the relay.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use driftwood_client::{Repo, Workspace};

use crate::folders::Files;
use crate::support::{Device, Relay, until};

const SECRET: &str = "Xq7Zk9Wv";

struct Computer {
    device: Device,
    files: Files,
}

impl Computer {
    fn new(relay: &Relay, contents: &[(&str, &str)]) -> Self {
        let (device, files) = (Device::new(), Files::new());
        for (path, text) in contents {
            files.write(path, text);
        }
        device.run(&["mirror", files.root(), "--once", "--relay", &relay.url()]);
        Self { device, files }
    }

    fn mirror(&self) -> String {
        self.device.run(&["mirror", self.files.root(), "--once"])
    }

    fn paths(&self) -> Vec<String> {
        self.files.all("").into_keys().collect()
    }

    fn secrets(&self) -> Vec<PathBuf> {
        [self.device.folder(), &self.files.path("")]
            .map(files_with_secret)
            .concat()
    }
}

fn files_with_secret(path: &Path) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries
            .flatten()
            .flat_map(|it| files_with_secret(&it.path()))
            .collect();
    }
    let has_secret = fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(SECRET));
    Vec::from_iter(has_secret.then(|| path.to_owned()))
}

/// Runs an app on the workspace `n/`, and uploads its changes.
fn in_app(relay: &Relay, action: impl AsyncFnOnce(&Workspace) -> Result<()>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let repo = Repo::open(folder.path())?;
        repo.connect(&relay.url()).await?;
        let notes = repo.workspace("n/").await?;
        notes.synced().await?;
        action(&notes).await?;
        repo.synced().await?;
        Ok(repo.close().await?)
    })
}

#[test]
fn a_mirror_uploads_downloaded_files_to_a_relay_that_has_lost_them() -> Result<()> {
    let mut relay = Relay::start();
    Computer::new(&relay, &[("map.png", "pixels")]);
    let reader = Computer::new(&relay, &[]);
    reader.mirror();
    relay.stop();
    fs::remove_dir_all(relay.folder().join("store"))?;
    let relay = relay.restarted();
    // Another command notices the loss first.
    reader.device.run(&["sync"]);
    reader.mirror();
    assert_eq!(Computer::new(&relay, &[]).files.read("map.png"), "pixels");
    Ok(())
}

#[cfg(unix)]
#[test]
fn an_edit_of_a_purged_note_fails_until_its_file_is_replaced() {
    let relay = Relay::start();
    let here = Computer::new(&relay, &[("a.md", "old\n")]);
    let store = relay.folder().join("store");
    crate::guarded::relay_command(&["purge", "a", "--data", store.to_str().expect("UTF-8")]);
    let mirror = ["mirror", here.files.root(), "--once"];
    assert!(here.device.fails(0, &mirror).contains("no longer syncs"));
    for path in ["a.md", "copy.md"] {
        here.files.write(path, "old\nnew\n");
        assert!(here.device.fails(1, &mirror).contains("PURGED"));
    }
    here.files.remove("a.md");
    assert_eq!(here.mirror(), "unlisted a.md\n");
    assert_eq!(
        Computer::new(&relay, &[]).files.read("copy.md"),
        "old\nnew\n"
    );
}

#[test]
fn a_deletion_by_a_workspace_unlists_a_note_until_it_is_restored() -> Result<()> {
    let relay = Relay::start();
    let here = Computer::new(&relay, &[("n/a.md", "one\n"), ("n/b.md", "two\n")]);
    in_app(&relay, async |notes| {
        notes.delete("n/a").await?;
        Ok(notes.delete("n/b").await?)
    })?;
    here.files.write("n/b.md", "two\nmore\n");
    assert!(here.mirror().contains("trashed n/a.md"));
    assert!(!here.device.run(&["list"]).contains("n/a"));
    here.device.run(&["set", "n/a", "listed", "yes"]);
    here.mirror();
    assert_eq!(Computer::new(&relay, &[]).paths(), ["n/a.md", "n/b.md"]);

    in_app(&relay, async |notes| Ok(notes.delete("n/a").await?))?;
    here.files.rename("n/a.md", "n/c.md");
    here.mirror();
    assert_eq!(Computer::new(&relay, &[]).paths(), ["n/b.md", "n/c.md"]);
    Ok(())
}

#[test]
fn a_discard_trashes_the_files_that_have_no_new_edits() -> Result<()> {
    let relay = Relay::start();
    let here = Computer::new(
        &relay,
        &[
            ("n/a.md", "one\n"),
            ("n/b.md", "two\n"),
            ("n/c.png", "pixels"),
        ],
    );
    in_app(&relay, async |notes| {
        for name in notes.names().await? {
            notes.discard(name).await?;
        }
        Ok(())
    })?;
    here.files.write("n/b.md", "two\nmore\n");
    here.mirror();
    for computer in [here, Computer::new(&relay, &[])] {
        assert_eq!(computer.paths(), ["n/b.md"]);
        assert_eq!(computer.files.read("n/b.md"), "two\nmore\n");
    }
    Ok(())
}

#[test]
fn erased_text_leaves_the_data_folder_and_the_state_of_a_mirror() -> Result<()> {
    let relay = Relay::start();
    let here = Computer::new(&relay, &[("n/a.md", &format!("{SECRET}\n"))]);
    let there = Computer::new(&relay, &[]);
    here.files.write("n/a.md", format!("{SECRET}\nkept\n"));
    here.mirror();
    let running = there.device.start(&["mirror", there.files.root()]);
    running.prints("wrote");
    assert!(!files_with_secret(here.device.folder()).is_empty());
    in_app(&relay, async |notes| {
        let note = notes.open("n/a").await?;
        Ok(note.edit(|edit| edit.text("body").erase(0..SECRET.len()))?)
    })?;
    here.mirror();
    assert!(here.secrets().is_empty());
    assert_eq!(here.files.read("n/a.md"), "\nkept\n");
    until("the text is gone", || there.secrets().is_empty());

    // Later deletions go to the trash again.
    here.device.write("n/a", "other\n");
    here.mirror();
    assert_eq!(here.files.all(".driftwood/trash/").len(), 1);
    Ok(())
}

#[test]
fn an_outdated_buffer_does_not_bring_erased_text_back() -> Result<()> {
    let (relay, buffer) = (
        Relay::start(),
        format!("Bins\r\nDoor code {SECRET}\r\nShed\r\n"),
    );
    let here = Computer::new(&relay, &[("n/a.md", &buffer)]);
    in_app(&relay, async |notes| {
        let note = notes.open("n/a").await?;
        note.edit(|edit| edit.text("body").erase(14..15 + SECRET.len()))?;
        Ok(note.edit(|edit| edit.text("body").insert(0, "Post\n"))?)
    })?;
    here.mirror();
    for added in ["", "Ferns\r\n", "Ferns\r\nCat\r\n"] {
        here.files.write("n/a.md", format!("{buffer}{added}"));
        here.mirror();
        assert!(here.secrets().is_empty());
        assert_eq!(
            here.files.read("n/a.md"),
            format!("Post\r\nBins\r\nDoor code\r\nShed\r\n{added}")
        );
    }
    Ok(())
}

#[test]
fn an_erased_field_leaves_the_original_front_matter() -> Result<()> {
    let relay = Relay::start();
    let text = format!("---\ntitle:  T # draft\npin: {SECRET}\n---\ntext\n");
    let here = Computer::new(&relay, &[("n/a.md", &text)]);
    let reader = Computer::new(&relay, &[]);
    in_app(&relay, async |notes| {
        notes
            .open("n/a")
            .await?
            .edit(|edit| edit.map("meta").erase("pin"))?;
        Ok(())
    })?;
    for computer in [here, reader] {
        computer.mirror();
        assert!(!computer.device.json("n/a").to_string().contains(SECRET));
        assert!(computer.secrets().is_empty());
        assert_eq!(
            computer.files.read("n/a.md"),
            "---\ntitle:  T # draft\n---\ntext\n"
        );
    }
    Ok(())
}

#[test]
fn a_conflict_copy_with_erased_text_stays_on_its_computer() -> Result<()> {
    let relay = Relay::start();
    let here = Computer::new(&relay, &[("n/a.md", &format!("{SECRET} code\n"))]);
    in_app(&relay, async |notes| {
        let note = notes.open("n/a").await?;
        Ok(note.edit(|edit| edit.text("body").erase(0..SECRET.len()))?)
    })?;
    here.files.write("n/a.md", format!("{SECRET} PIN\n"));
    here.mirror();
    assert_eq!(here.secrets(), [here.files.path("n/a (conflict).md~")]);
    let other = Computer::new(&relay, &[]);
    assert_eq!(other.paths(), ["n/a.md"]);
    assert!(other.secrets().is_empty());
    Ok(())
}

#[test]
fn erased_text_of_a_removed_note_is_neither_trashed_nor_uploaded() -> Result<()> {
    let relay = Relay::start();
    let here = Computer::new(
        &relay,
        &["n/a.md", "n/b.md", "n/c.md"].map(|it| (it, SECRET)),
    );
    in_app(&relay, async |notes| {
        for name in notes.names().await? {
            let note = notes.open(name).await?;
            note.edit(|edit| edit.text("body").erase(1..SECRET.len()))?;
        }
        notes.delete("n/a").await?;
        notes.discard("n/b").await?;
        Ok(notes.discard("n/c").await?)
    })?;
    here.files.write("n/c.md", format!("{SECRET}\nmine\n"));
    let mirror = ["mirror", here.files.root(), "--once"];
    assert!(here.device.fails(1, &mirror).contains("erased text"));
    assert_eq!(here.paths(), ["n/c.md"]);
    assert!(Computer::new(&relay, &[]).paths().is_empty());
    here.files.remove("n/c.md");
    here.mirror();
    assert!(here.secrets().is_empty());
    Ok(())
}

#[test]
fn a_running_mirror_drops_its_copy_of_a_deleted_file() {
    let relay = Relay::start();
    let here = Computer::new(&relay, &[("a.md", SECRET)]);
    here.files.write("b.md", "other");
    let running = here.device.start(&["mirror", here.files.root()]);
    running.prints("b.md");
    here.files.remove("a.md");
    until("the copy is gone", || {
        files_with_secret(&here.files.path("")).is_empty()
    });
}
