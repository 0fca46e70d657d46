//! Stories of notes that start from one template, as daily notes do.
//!
//! Users create such notes, and delete or rename only those that are still unused on their own computer. In the end, every line must
//! be in only one note, which has the name under which the line's file got its first line.
//!
//! In every third story, mirrors are killed. An edit can then be stored without its rename, and cross an edit under the old name, so
//! these stories do not check the names.

use anyhow::{Result, bail, ensure};
use fastrand::Rng;

use super::computer::{Blobs, Computer};
use super::memory::Logs;
use crate::folder::paths::is_conflict_copy;

const STEPS: usize = 80;
const NAMES: [&str; 5] = ["2026-04-06", "2026-04-07", "Untitled", "Trip", "Budget"];
/// Each story uses one. `NAME` stands for the name of the note.
const TEMPLATES: [&str; 4] = [
    "",
    "# NAME\n",
    "## Plan\n\n- [ ] \n\n## What happened\n",
    "---\ndate: NAME\ntags: [daily]\n---\n## Plan\n\n## What happened\n",
];
const LINE: &str = "Line";

pub(super) struct Story {
    random: Rng,
    template: &'static str,
    has_kills: bool,
    computers: [Computer; 3],
    relay: Logs,
    /// Each line that was written, with the name of its note.
    lines: Vec<(String, String)>,
    pub(super) trace: Vec<String>,
}

/// Returns a file's name without a suffix such as `~2` or ` (conflict)`.
fn name_of(path: &str) -> &str {
    path.split(['~', ' ', '.']).next().unwrap_or(path)
}

impl Story {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        Self {
            template: TEMPLATES[random.usize(..TEMPLATES.len())],
            computers: [0, 1, 2].map(|it| Computer::new(it, it == 2 && seed.is_multiple_of(2))),
            has_kills: seed.is_multiple_of(3),
            relay: Logs::default(),
            lines: Vec::new(),
            trace: Vec::new(),
            random,
        }
    }

    pub(super) fn play(&mut self) -> Result<()> {
        for step in 0..STEPS {
            let at = self.random.usize(..3);
            match self.random.u8(..16) {
                _ if step < 3 => self.create(at),
                _ if step == 3 => self.settle()?,
                0 => {
                    self.computers[at].is_online ^= true;
                    self.trace.push(format!("{at} goes online or offline"));
                }
                1 if self.has_kills => {
                    let writes = self.random.u32(..8);
                    self.computers[at].folder.lifetime.0.set(Some(writes));
                    self.trace.push(format!("{at} will be killed"));
                }
                2 => self.settle()?,
                3 | 4 => self.create(at),
                5..=9 => self.use_file(at)?,
                _ => _ = self.step(at)?,
            }
        }
        self.settle()?;
        self.check()
    }

    fn free_path(&mut self, at: usize) -> Option<String> {
        let path = format!("{}.md", NAMES[self.random.usize(..NAMES.len())]);
        let disk = self.computers[at].folder.disk.borrow();
        disk.has_room(&path).then_some(path)
    }

    fn save(&mut self, at: usize, path: &str, text: &str) {
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        disk.write(path, text.as_bytes(), self.random.bool());
        self.trace.push(format!("{at} saves {path}, {text:?}"));
    }

    fn create(&mut self, at: usize) {
        if let Some(path) = self.free_path(at) {
            self.save(at, &path, &self.template.replace("NAME", name_of(&path)));
        }
    }

    fn use_file(&mut self, at: usize) -> Result<()> {
        let mut files = Vec::from_iter(self.computers[at].files());
        files.retain(|it| !is_conflict_copy(&it.0));
        let Some((mut path, text)) = self.random.choice(files) else {
            return Ok(());
        };
        let disk = self.computers[at].folder.disk.clone();
        let action = self.random.u8(..if text.contains(LINE) { 1 } else { 6 });
        if action == 1 || action == 2 {
            self.trace.push(format!("{at} deletes {path}"));
            disk.borrow_mut().nodes.remove(&path);
            self.create(at);
            return Ok(());
        }
        if let Some(target) = self.free_path(at).filter(|_| action > 2) {
            self.trace.push(format!("{at} renames {path} to {target}"));
            disk.borrow_mut().rename(&path, &target)?;
            path = target;
        }
        if action < 5 {
            let line = format!("{LINE} {0}a {0}b.\n", self.lines.len());
            let first = self.lines.iter().find(|it| text.contains(&it.0));
            let name = first.map_or(name_of(&path), |it| &it.1).to_owned();
            self.save(at, &path, &(text + &line));
            self.lines.push((line, name));
        }
        Ok(())
    }

    fn step(&mut self, at: usize) -> Result<bool> {
        let computer = &mut self.computers[at];
        let reported = computer.actions.len();
        computer.now_ms += self.random.u64(100..2_000);
        computer.scan()?;
        computer.upload(&mut self.relay);
        let is_busy = computer.sync(&self.relay, &mut Blobs::new())?;
        computer.upload(&mut self.relay);
        self.trace
            .push(format!("{at} syncs {:?}", &computer.actions[reported..]));
        Ok(is_busy)
    }

    fn settle(&mut self) -> Result<()> {
        for computer in &mut self.computers {
            computer.is_online = true;
            computer.folder.lifetime.0.set(None);
        }
        for _ in 0..60 {
            if !(self.step(0)? | self.step(1)? | self.step(2)?) {
                return Ok(());
            }
        }
        bail!("the mirrors never come to rest")
    }

    fn check(&self) -> Result<()> {
        let files = self.computers[0].files();
        for computer in &self.computers {
            computer.check_problems()?;
            ensure!(computer.files() == files, "the folders differ");
        }
        for (line, name) in &self.lines {
            let holders = files.iter().filter(|(_, text)| text.contains(line));
            let holders: Vec<_> = holders.map(|it| it.0).collect();
            let notes = holders.iter().filter(|it| !is_conflict_copy(it));
            ensure!(
                !holders.is_empty()
                    && notes.count() <= 1
                    && (self.has_kills || holders.iter().all(|it| name_of(it) == name)),
                "{line:?} was written in {name}, and is in {holders:?}"
            );
        }
        Ok(())
    }
}
