//! Random stories of three mirrors and a live client, with the real mirror on folders and stores in memory.
//!
//! Users create, edit, tick, rename, swap, copy and delete files, also with stale and slow saves. They turn files into folders and
//! back, and give one note two names at once. Computers go offline, and mirrors
//! are killed at any write. Git, slow writers and unmounted drives change folders too (`tools`). In the end all folders must be equal, and `lines` checks that no text is lost, doubled or garbled.
//!
//! In every third story, stored changes reach the relay late and cross other edits, and users often change one line at the same moment.
//! No file may ever have a garbled line. The live client can see one until a mirror has repaired it, and does not edit that note.
//! These edits mostly insert text, and their repairs seldom cross. The stories in `values` cover both cases.
//!
//! `DRIFTWOOD_SEED=N` plays one story, and `DRIFTWOOD_STORIES=N` sets their number.

mod computer;
mod lines;
mod memory;
mod scenes;
mod templates;
mod tools;
mod values;

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::{Result, bail, ensure};
use driftwood_client::DocumentName;
use fastrand::Rng;

use self::computer::{Blobs, Computer};
use self::lines::{Lines, facts};
use self::memory::MemoryStore;
use crate::batch::Batch;
use crate::folder::paths::{is_conflict_copy, is_markdown, to_name};
use crate::markdown::Markdown;

const STEPS: usize = 150;
/// There are few paths, so that users often choose the same one.
const NOTE_PATHS: [&str; 8] = [
    "box/f.md",
    "a.md",
    "b.md",
    "c.md",
    "Untitled.md",
    "sub/a.md",
    "sub/d.md",
    "e.md",
];
const PICTURE_PATHS: [&str; 4] = ["p.png", "sub/q.png", BOX, "box/r.png"];
/// Both a file and a folder.
const BOX: &str = "box";

/// The buffer of a user's editor.
#[derive(Default)]
struct Editor {
    /// The lineage of an open file, and its text when it was opened.
    buffer: Option<(u64, String)>,
    /// The inode of a file that a slow save has emptied, its new text, and when the save ends at the latest.
    slow_save: Option<(u64, String, u64)>,
    /// The stale saves that the mirror has not read yet.
    stale_saves: Vec<StaleSave>,
}

/// If the user takes back the added line before the mirror reads it, the file looks exactly as if the user had deleted the
/// overwritten text on purpose. Only then may that text end up in the trash.
struct StaleSave {
    lineage: u64,
    added: String,
    overwritten: BTreeSet<String>,
}

struct Story {
    random: Rng,
    has_late_uploads: bool,
    computers: [Computer; 3],
    editors: [Editor; 3],
    /// The relay's documents, which the live client edits directly.
    relay: MemoryStore,
    blobs: Blobs,
    lines: Lines,
    /// The texts that git has put into a folder, which may have conflict markers.
    checked_out: BTreeSet<String>,
    trace: Vec<String>,
}

impl Story {
    fn new(seed: u64) -> Self {
        Self {
            random: Rng::with_seed(seed),
            has_late_uploads: seed.is_multiple_of(3),
            computers: [0, 1, 2].map(|it| Computer::new(it, it == 2 && seed.is_multiple_of(2))),
            editors: Default::default(),
            relay: MemoryStore {
                replica: 1,
                ..MemoryStore::default()
            },
            blobs: Blobs::new(),
            lines: Lines::default(),
            checked_out: BTreeSet::new(),
            trace: Vec::new(),
        }
    }

    fn play(&mut self) -> Result<()> {
        for at in 0..3 {
            self.create(at);
        }
        self.settle()?;
        for _ in 0..STEPS {
            let at = self.random.usize(..3);
            match self.random.u8(..44) {
                0 => {
                    self.computers[at].is_online ^= true;
                    self.trace
                        .push(format!("{at} is online: {}", self.computers[at].is_online));
                }
                1 | 2 => {
                    self.computers[at]
                        .folder
                        .lifetime
                        .0
                        .set(Some(self.random.u32(..8)));
                    self.trace.push(format!("{at} will be killed"));
                }
                3..=5 => self.use_live_client()?,
                6..=16 => self.use_files(at)?,
                17 if self.has_late_uploads => self.cross(at)?,
                18 => self.turn_box(at)?,
                19 => self.rename_twice(at)?,
                20 | 21 => self.use_tools(at)?,
                _ => _ = self.step(at, true)?,
            }
        }
        self.settle()?;
        self.check()
    }

    /// Replaces the file `box` with a folder, or the reverse. A picture moves along, or is deleted.
    fn turn_box(&mut self, at: usize) -> Result<()> {
        self.finish_slow_save(at);
        let disk = self.computers[at].folder.disk.clone();
        let was_file = disk.borrow().nodes.contains_key(BOX);
        let (from, to) = if was_file {
            (BOX, "box/r.png")
        } else {
            ("box/r.png", BOX)
        };
        let mut old = disk.borrow().visible().cloned().collect::<Vec<_>>();
        old.retain(|it| it == BOX || it.starts_with("box/"));
        if old.iter().any(|it| is_conflict_copy(it)) {
            return Ok(());
        }
        let is_moved = old.iter().any(|it| it == from) && self.random.bool();
        if is_moved {
            old.retain(|it| it != from);
            disk.borrow_mut().rename(from, ".aside")?;
        }
        for path in old {
            self.delete(at, &path);
        }
        if is_moved {
            self.trace.push(format!("{at} renames {from} to {to}"));
            disk.borrow_mut().rename(".aside", to)?;
        } else {
            let text = self.new_text();
            self.save(at, to, &text);
        }
        Ok(())
    }

    /// Lets two users rename one note and perhaps edit it, before either mirror has seen that.
    fn rename_twice(&mut self, first: usize) -> Result<()> {
        let Some(path) = self.existing_path(first).filter(|it| is_markdown(it)) else {
            return Ok(());
        };
        for at in [first, (first + 1) % 3] {
            self.finish_slow_save(at);
            let disk = self.computers[at].folder.disk.clone();
            let lineage = disk.borrow().nodes.get(&path).map(|it| it.lineage);
            let Some((lineage, target)) = lineage.zip(self.free_path(at, true)) else {
                continue;
            };
            self.rename(at, &path, target)?;
            if self.random.bool() {
                self.editors[at].buffer.take_if(|it| it.0 == lineage);
                let text = disk.borrow().text(target);
                let edited = self.lines.edit(&text, &mut self.random);
                self.save(at, target, &edited);
            }
        }
        Ok(())
    }

    fn rename(&mut self, at: usize, path: &str, target: &str) -> Result<()> {
        self.trace.push(format!("{at} renames {path} to {target}"));
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        self.lines.rename(&disk.text(path));
        disk.rename(path, target)?;
        Ok(())
    }

    fn delete(&mut self, at: usize, path: &str) {
        self.trace.push(format!("{at} deletes {path}"));
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        self.lines.delete(facts(&disk.text(path)));
        for save in &self.editors[at].stale_saves {
            if save.lineage == disk.nodes[path].lineage {
                self.lines.delete(save.overwritten.clone());
            }
        }
        disk.nodes.remove(path);
    }

    /// Lets users change the same line of a note, and their mirrors store that before any of them uploads.
    fn cross(&mut self, first: usize) -> Result<()> {
        let Some(path) = self.existing_path(first).filter(|it| is_markdown(it)) else {
            return Ok(());
        };
        let (line, users) = (self.random.usize(..6), self.random.usize(2..=3));
        let users: Vec<_> = (first..first + users).map(|it| it % 3).collect();
        for &at in &users {
            self.finish_slow_save(at);
            self.step(at, false)?;
            let disk = self.computers[at].folder.disk.clone();
            let Some(lineage) = disk.borrow().nodes.get(&path).map(|it| it.lineage) else {
                continue;
            };
            self.editors[at].buffer.take_if(|it| it.0 == lineage);
            let text = disk.borrow().text(&path);
            let edited = self.lines.change(&text, line, &mut self.random);
            self.save(at, &path, &edited);
        }
        for at in users {
            for _ in 0..2 {
                self.computers[at].now_ms += 100;
                self.computers[at].scan()?;
            }
            self.computers[at].sync(&self.relay.logs.borrow(), &mut self.blobs)?;
            self.trace.push(format!("{at} syncs without uploading"));
        }
        Ok(())
    }

    /// Lets a mirror scan and sync once. Returns whether it has more to do.
    fn step(&mut self, at: usize, has_faults: bool) -> Result<bool> {
        let is_late =
            |story: &mut Self| has_faults && story.has_late_uploads && story.random.bool();
        self.computers[at].now_ms += if has_faults {
            self.random.u64(30..1_200)
        } else {
            1_000
        };
        if self.editors[at]
            .slow_save
            .as_ref()
            .is_some_and(|it| it.2 <= self.computers[at].now_ms)
        {
            self.finish_slow_save(at);
        }
        let reported = self.computers[at].actions.len();
        self.computers[at].scan()?;
        if has_faults && self.random.u8(..12) == 0 {
            self.use_files(at)?;
        }
        if !is_late(self) {
            self.computers[at].upload(&mut self.relay.logs.borrow_mut());
        }
        let is_busy = self.computers[at].sync(&self.relay.logs.borrow(), &mut self.blobs)?;
        if !is_late(self) {
            self.computers[at].upload(&mut self.relay.logs.borrow_mut());
        }
        let computer = &self.computers[at];
        self.editors[at]
            .stale_saves
            .retain(|it| !computer.has_read(&it.added));
        self.trace.push(format!(
            "{at} syncs {:?}",
            &self.computers[at].actions[reported..]
        ));
        for text in computer
            .files()
            .values()
            .filter(|it| !self.checked_out.contains(*it))
        {
            self.lines.check_text(text)?;
        }
        Ok(is_busy)
    }

    fn settle(&mut self) -> Result<()> {
        self.trace.push("all faults end".into());
        for computer in &mut self.computers {
            computer.is_online = true;
            computer.folder.lifetime.0.set(None);
        }
        for _ in 0..60 {
            let mut is_busy = false;
            for at in 0..3 {
                is_busy |= self.step(at, false)?;
            }
            if !is_busy {
                return Ok(());
            }
        }
        bail!("the mirrors never come to rest")
    }

    fn free_path(&mut self, at: usize, is_note: bool) -> Option<&'static str> {
        let paths: &[&str] = if is_note { &NOTE_PATHS } else { &PICTURE_PATHS };
        let path = *self.random.choice(paths)?;
        let disk = self.computers[at].folder.disk.borrow();
        disk.has_room(path).then_some(path)
    }

    fn existing_path(&mut self, at: usize) -> Option<String> {
        let disk = self.computers[at].folder.disk.borrow();
        let paths: Vec<_> = disk.visible().filter(|it| !is_conflict_copy(it)).collect();
        self.random.choice(paths).cloned()
    }

    fn save(&mut self, at: usize, path: &str, text: &str) {
        let in_place = self.random.bool();
        self.computers[at]
            .folder
            .disk
            .borrow_mut()
            .write(path, text.as_bytes(), in_place);
        self.trace
            .push(format!("{at} saves {path}, in place: {in_place}, {text:?}"));
    }

    fn new_text(&mut self) -> String {
        (0..self.random.usize(3..6))
            .map(|_| self.lines.new_line())
            .collect()
    }

    fn create(&mut self, at: usize) {
        let is_note = self.random.u8(..5) > 0;
        if let Some(path) = self.free_path(at, is_note) {
            let text = self.new_text();
            self.save(at, path, &text);
        }
    }

    fn finish_slow_save(&mut self, at: usize) {
        let Some((inode, text, _)) = self.editors[at].slow_save.take() else {
            return;
        };
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        let path = disk
            .nodes
            .iter()
            .find(|(_, it)| it.inode == inode)
            .map(|(path, _)| path.clone());
        if let Some(path) = path {
            disk.write(&path, text.as_bytes(), true);
            self.trace
                .push(format!("{at} ends the slow save of {path}, {text:?}"));
        }
    }

    fn use_files(&mut self, at: usize) -> Result<()> {
        self.finish_slow_save(at);
        let action = self.random.u8(..24);
        let Some(path) = self.existing_path(at).filter(|_| action > 1) else {
            self.create(at);
            return Ok(());
        };
        let (disk, is_note) = (self.computers[at].folder.disk.clone(), is_markdown(&path));
        let (text, node) = (
            disk.borrow().text(&path),
            disk.borrow().nodes[&path].clone(),
        );
        match action {
            2..=4 => {
                if let Some(target) = self.free_path(at, is_note) {
                    self.rename(at, &path, target)?;
                }
            }
            5 => {
                if let Some(other) = self
                    .existing_path(at)
                    .filter(|it| *it != path && is_markdown(it) == is_note)
                {
                    self.trace.push(format!("{at} swaps {path} and {other}"));
                    disk.borrow_mut().swap(&path, &other)?;
                }
            }
            6 => {
                if let Some(target) = self.free_path(at, is_note) {
                    self.lines.copy(&text);
                    self.save(at, target, &text);
                }
            }
            7 => self.delete(at, &path),
            8..=12 if !is_note => {
                self.lines.delete(facts(&text));
                let text = self.new_text();
                self.save(at, &path, &text);
            }
            _ if !is_note => {}
            8..=11 if self.editors[at].buffer.is_none() => {
                self.editors[at].buffer = Some((node.lineage, text));
            }
            8..=11 => self.save_buffer(at),
            _ => {
                self.editors[at].buffer.take_if(|it| it.0 == node.lineage);
                let edited = self.lines.edit(&text, &mut self.random);
                if action < 14 {
                    self.trace.push(format!("{at} empties {path}"));
                    disk.borrow_mut().write(&path, b"", true);
                    let end_ms = self.computers[at].now_ms + self.random.u64(..4_000);
                    self.editors[at].slow_save = Some((node.inode, edited, end_ms));
                } else {
                    self.save(at, &path, &edited);
                }
            }
        }
        Ok(())
    }

    /// Adds a line to an editor's buffer and saves it, whatever the mirror has written to the file meanwhile.
    fn save_buffer(&mut self, at: usize) {
        let Some((lineage, buffer)) = self.editors[at].buffer.take() else {
            return;
        };
        let disk = self.computers[at].folder.disk.borrow();
        let path = disk.visible().find(|it| disk.nodes[*it].lineage == lineage);
        let file = path.map(|it| (it.clone(), disk.text(it)));
        drop(disk);
        let Some((path, text)) = file else {
            return;
        };
        let overwritten = &facts(&text) - &facts(&buffer);
        let edited = self.lines.add(&buffer, &mut self.random);
        self.editors[at].stale_saves.push(StaleSave {
            lineage,
            added: (&facts(&edited) - &facts(&buffer)).into_iter().collect(),
            overwritten,
        });
        self.trace.push(format!("{at} uses an old buffer"));
        self.save(at, &path, &edited);
    }

    fn use_live_client(&mut self) -> Result<()> {
        let mut batch = Batch::on(Box::new(self.relay.clone()), self.computers[0].now_ms)?;
        let notes = batch
            .names
            .listed
            .iter()
            .filter(|(_, name)| !is_conflict_copy(name));
        let notes: Vec<_> = notes.map(|(document, _)| document.clone()).collect();
        let (action, name) = (
            self.random.u8(..10),
            to_name(NOTE_PATHS[self.random.usize(..NOTE_PATHS.len())]),
        );
        let Some(document) = self.random.choice(notes).filter(|_| action > 0) else {
            let (document, text) = (
                DocumentName::new(&format!("live-{}", self.trace.len()))?,
                self.new_text(),
            );
            self.trace
                .push(format!("the client creates {name}, {text:?}"));
            let file = Markdown::parse(text.as_bytes())?;
            batch.seed_note(&document, &file)?;
            batch.list_as(&document, name)?;
            return batch.store();
        };
        let current = Markdown::of(&batch.load(&document)?);
        let text = String::from_utf8(current.render())?;
        match action {
            _ if self.lines.check_text(&text).is_err() => {}
            1 => {
                self.trace
                    .push(format!("the client renames {document} to {name}"));
                batch.list_as(&document, name)?;
            }
            2 => {
                self.trace.push(format!("the client deletes {document}"));
                self.lines.delete(facts(&text));
                batch.unlist(&document)?;
            }
            _ => {
                let edited = self.lines.edit(&text, &mut self.random);
                self.trace
                    .push(format!("the client edits {document}, {edited:?}"));
                let file = Markdown::parse(edited.as_bytes())?;
                batch.edit(&document, |doc, now_ms| {
                    Ok(file.write(&mut doc.edit(now_ms), &current)?)
                })?;
            }
        }
        batch.store()
    }

    fn check(&mut self) -> Result<()> {
        let files = self.computers[0].files();
        self.trace.extend(
            files
                .iter()
                .map(|(path, text)| format!("result: {path} {text:?}")),
        );
        let (mut reported, mut kept) = (BTreeSet::new(), Vec::new());
        for computer in &self.computers {
            computer.check_problems()?;
            ensure!(
                computer.files() == files,
                "the folders differ: {:#?}",
                computer.files()
            );
            for (action, _, target) in &computer.actions {
                match (*action, target) {
                    ("conflict", Some(copy)) => _ = reported.insert(copy.as_str()),
                    ("kept", Some(copy)) => kept.push(computer.folder.disk.borrow().text(copy)),
                    _ => {}
                }
            }
        }
        let (mut notes, mut conflicts) = (Vec::new(), Vec::new());
        for (path, text) in &files {
            if is_conflict_copy(path) {
                // A copy gets a further suffix if two computers chose the same name.
                let start = path.split_inclusive(')').next().unwrap_or(path);
                ensure!(
                    reported.iter().any(|it| it.starts_with(start)),
                    "{path} was not reported"
                );
                conflicts.push(text.clone());
            } else {
                notes.push(text.clone());
            }
        }
        let unread = self.editors.iter().flat_map(|it| &it.stale_saves);
        let unread = unread
            .flat_map(|it| it.overwritten.iter().cloned())
            .collect();
        self.lines.check(&notes, &conflicts, &kept, &unread)
    }
}

fn seeds() -> Range<u64> {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .and_then(|it| it.parse::<u64>().ok())
    };
    let usual = setting("DRIFTWOOD_FULL_SCALE").map_or(100, |_| 2_000);
    let first = setting("DRIFTWOOD_SEED");
    let count = setting("DRIFTWOOD_STORIES").unwrap_or(first.map_or(usual, |_| 1));
    let first = first.unwrap_or(0);
    first..first + count
}

/// Describes a failed story, with its trace if no other story is played.
fn failure(seed: u64, error: &anyhow::Error, trace: &[String]) -> String {
    let trace = if seeds().count() == 1 { trace } else { &[] };
    format!("DRIFTWOOD_SEED={seed}: {error:#}\n{}", trace.join("\n"))
}

#[test]
fn crossed_repairs_neither_invent_nor_lose_a_value() {
    let failures = seeds().filter_map(|seed| {
        let mut story = values::Story::new(seed);
        let error = story.play().err()?;
        Some(failure(seed, &error, &story.trace))
    });
    let failures: String = failures.collect();
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn notes_from_one_template_are_neither_joined_nor_doubled() {
    let failures = seeds().filter_map(|seed| {
        let mut story = templates::Story::new(seed);
        let error = story.play().err()?;
        Some(failure(seed, &error, &story.trace))
    });
    let failures: String = failures.collect();
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn random_stories_end_with_equal_folders_and_every_line_intact() {
    let (mut failures, mut actions) = (Vec::new(), BTreeSet::<&str>::new());
    for seed in seeds() {
        let mut story = Story::new(seed);
        if let Err(error) = story.play() {
            failures.push(failure(seed, &error, &story.trace));
        }
        actions.extend(
            story
                .computers
                .iter()
                .flat_map(|it| &it.actions)
                .map(|it| it.0),
        );
    }
    assert!(failures.is_empty(), "{}", failures.concat());
    let all = [
        "conflict", "imported", "kept", "merged", "moved", "renamed", "repaired", "trashed",
        "unlisted", "wrote",
    ];
    assert!(
        seeds().count() < 100 || actions == all.into(),
        "the stories cause only {actions:?}"
    );
}
