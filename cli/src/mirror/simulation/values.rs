//! Random stories in which three mirrors and a command keep replacing the same few values of one note.
//!
//! Uploads are rare and the relay sometimes loses its data, so each mirror repairs another subset of the edits, and the repairs cross
//! each other. Values share digits, so a character-by-character merge of two is a third. Every line of every file must at all times
//! consist of values that were typed in their place, and a value may vanish only if a user has replaced it.
//!
//! In three of four stories, uploads, downloads and checkpoints combine deltas at random. The command takes part in one of the three, and in
//! the fourth. Once its edit is combined with a save, no replica can tell which came first, so those stories only have to converge.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use fastrand::Rng;

use super::computer::{Blobs, Computer};
use super::memory::MemoryStore;
use crate::batch::Batch;
use crate::markdown::Markdown;

const PATH: &str = "prices.md";
const ITEMS: [&str; 2] = ["apples from the market", "tea in a tin"];
const STEPS: usize = 40;
/// The writer that is not a mirror.
const COMMAND: usize = 3;

/// An item, with its price (0), its weight (1) or its remark (2).
type Fact = (usize, usize, u32);

fn item_line(item: usize, [price, weight]: [u32; 2]) -> String {
    format!("{}: price {price} eur, weight {weight} g\n", ITEMS[item])
}

fn remark_line(item: usize) -> String {
    ["Ask for a discount\n", "Sold out until May\n"][item].to_owned()
}

fn render(facts: &BTreeSet<Fact>) -> Option<String> {
    let mut text = String::from("# Prices\n");
    for item in 0..ITEMS.len() {
        let value = |field| Some(facts.iter().find(|it| (it.0, it.1) == (item, field))?.2);
        text += &item_line(item, [value(0)?, value(1)?]);
        text.extend(value(2).map(|_| remark_line(item)));
        text.push('\n');
    }
    Some(text)
}

pub(super) struct Story {
    random: Rng,
    computers: [Computer; 3],
    command: MemoryStore,
    relay: MemoryStore,
    /// Whether catch-ups and checkpoints combine deltas.
    combines: bool,
    has_command: bool,
    typed: BTreeSet<Fact>,
    replaced: BTreeSet<Fact>,
    pub(super) trace: Vec<String>,
}

impl Story {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Rng::with_seed(seed),
            computers: [0, 1, 2].map(|it| Computer::new(it, false)),
            command: MemoryStore {
                replica: 1,
                ..MemoryStore::default()
            },
            relay: MemoryStore::default(),
            combines: !seed.is_multiple_of(4),
            has_command: seed % 4 < 2,
            typed: [(0, 0, 100), (0, 1, 100), (1, 0, 100), (1, 1, 100)].into(),
            replaced: BTreeSet::new(),
            trace: Vec::new(),
        }
    }

    pub(super) fn play(&mut self) -> Result<()> {
        self.save(0, &render(&self.typed).context("a value is missing")?);
        self.settle()?;
        self.cross()?;
        for _ in 0..STEPS {
            let at = self.random.usize(..=COMMAND);
            match self.random.u8(..28) {
                0 => self.cross()?,
                1 | 2 => {
                    let fact = self.new_fact();
                    self.edit(at, fact)?;
                }
                3 => {
                    self.trace.push("the relay loses its data".into());
                    self.relay = MemoryStore::default();
                }
                4 if at != COMMAND => {
                    let writes = self.random.u32(..8);
                    self.computers[at].folder.lifetime.0.set(Some(writes));
                    self.trace.push(format!("{at} will be killed"));
                }
                5..=8 => self.upload(at)?,
                24 if self.combines => self.compact(None)?,
                25 | 26 if self.combines => self.compact(Some(at))?,
                9..=12 => _ = self.sync(at)?,
                _ => {
                    self.upload(at)?;
                    self.sync(at)?;
                }
            }
        }
        self.settle()?;
        self.check()
    }

    fn is_strict(&self) -> bool {
        !(self.combines && self.has_command)
    }

    fn new_fact(&mut self) -> Fact {
        let (item, field) = (self.random.usize(..ITEMS.len()), self.random.usize(..5) % 3);
        (item, field, if field == 2 { 0 } else { self.new_value() })
    }

    fn new_value(&mut self) -> u32 {
        100 + self.random.u32(1..10) * 10_u32.pow(self.random.u32(..4))
    }

    /// Lets most writers store an edit before any of them uploads. They usually give one field different values.
    fn cross(&mut self) -> Result<()> {
        let (item, field, value) = self.new_fact();
        for at in 0..=COMMAND {
            let fact = match self.random.u8(..8) {
                0 => continue,
                1 | 2 if at == COMMAND => continue,
                1 => self.new_fact(),
                3.. if field != 2 => (item, field, self.new_value()),
                _ => (item, field, value),
            };
            self.edit(at, fact)?;
            if at != COMMAND {
                self.computers[at].scan()?;
                self.sync(at)?;
            }
        }
        Ok(())
    }

    fn edit(&mut self, at: usize, fact: Fact) -> Result<()> {
        if at != COMMAND {
            let text = self.computers[at].folder.disk.borrow().text(PATH);
            if let Ok(facts) = self.facts(&text) {
                let edited = self.with_fact(facts, fact)?;
                self.save(at, &edited);
            }
        }
        if at != COMMAND || !self.has_command {
            return Ok(());
        }
        let mut batch = Batch::on(Box::new(self.command.clone()), self.computers[0].now_ms)?;
        let found = batch.names.listed.iter().find(|it| it.1 == "prices");
        let document = found.context("the note is not listed")?.0.clone();
        let current = Markdown::of(&batch.load(&document)?);
        // A command shows the character-by-character merge, and its user would make that a typed text.
        let Ok(facts) = self.facts(&String::from_utf8(current.render())?) else {
            return Ok(());
        };
        let edited = self.with_fact(facts, fact)?;
        self.trace.push(format!("the command stores {edited:?}"));
        let file = Markdown::parse(edited.as_bytes())?;
        batch.edit(&document, |doc, now_ms| {
            Ok(file.write(&mut doc.edit(now_ms), &current)?)
        })?;
        batch.store()
    }

    fn with_fact(&mut self, mut facts: BTreeSet<Fact>, fact: Fact) -> Result<String> {
        let is_replaced = |it: &&Fact| (it.0, it.1) == (fact.0, fact.1) && **it != fact;
        if let Some(old) = facts.iter().find(is_replaced).copied() {
            facts.remove(&old);
            self.replaced.insert(old);
        }
        facts.insert(fact);
        self.typed.insert(fact);
        render(&facts).context("a value is missing")
    }

    fn save(&mut self, at: usize, text: &str) {
        let disk = &self.computers[at].folder.disk;
        disk.borrow_mut().write(PATH, text.as_bytes(), true);
        self.trace.push(format!("{at} saves {text:?}"));
    }

    fn store(&self, at: usize) -> &MemoryStore {
        self.computers.get(at).map_or(&self.command, |it| &it.store)
    }

    fn upload(&mut self, at: usize) -> Result<()> {
        let is_combined = self.combines && self.random.bool();
        let mut relay = self.relay.logs.borrow_mut();
        if is_combined {
            relay.receive_combined(self.store(at))?;
        } else {
            relay.receive(&self.store(at).logs.borrow());
        }
        self.trace
            .push(format!("{at} uploads, combined: {is_combined}"));
        Ok(())
    }

    /// Compacts the logs of a writer, or those of the relay.
    fn compact(&mut self, at: Option<usize>) -> Result<()> {
        let tail = self.random.usize(..3);
        self.trace.push(format!("{at:?} compacts all but {tail}"));
        at.map_or(&self.relay, |at| self.store(at)).compact(tail)
    }

    /// Downloads without uploading. Returns whether the writer has more to do.
    fn sync(&mut self, at: usize) -> Result<bool> {
        if self.combines && self.random.u8(..4) == 0 {
            self.trace.push(format!("{at} downloads, combined"));
            self.store(at)
                .logs
                .borrow_mut()
                .receive_combined(&self.relay)?;
        }
        let (is_strict, relay) = (self.is_strict(), self.relay.logs.borrow());
        let Some(computer) = self.computers.get_mut(at) else {
            self.command.logs.borrow_mut().receive(&relay);
            self.trace.push("the command downloads".into());
            return Ok(false);
        };
        let reported = computer.actions.len();
        computer.now_ms += 1_000;
        computer.scan()?;
        let is_busy = computer.sync(&relay, &mut Blobs::new())?;
        self.trace
            .push(format!("{at} syncs {:?}", &computer.actions[reported..]));
        for (path, text) in computer.files().into_iter().filter(|_| is_strict) {
            self.facts(&text).context(path)?;
        }
        Ok(is_busy)
    }

    fn settle(&mut self) -> Result<()> {
        self.trace.push("all faults end".into());
        for computer in &self.computers {
            computer.folder.lifetime.0.set(None);
        }
        for _ in 0..60 {
            // All upload before any downloads, so that repairs keep crossing.
            (0..=COMMAND).try_for_each(|at| self.upload(at))?;
            let mut is_busy = false;
            for at in 0..=COMMAND {
                is_busy |= self.sync(at)?;
            }
            if !is_busy {
                return Ok(());
            }
        }
        bail!("the mirrors never come to rest")
    }

    /// Returns the facts of a text. Fails unless each was typed, and the text has each once and nothing else.
    fn facts(&self, text: &str) -> Result<BTreeSet<Fact>> {
        let mut facts = BTreeSet::new();
        for (item, name) in ITEMS.iter().enumerate() {
            let line = text.lines().find(|it| it.starts_with(name));
            let values = line.into_iter().flat_map(|it| it.split(' '));
            let values = values.filter_map(|it| it.parse().ok()).enumerate();
            facts.extend(values.map(|(field, value)| (item, field, value)));
            facts.extend(text.contains(&remark_line(item)).then_some((item, 2, 0)));
        }
        ensure!(
            facts.is_subset(&self.typed) && render(&facts).is_some_and(|it| it == text),
            "nobody typed {text:?}"
        );
        Ok(facts)
    }

    fn check(&self) -> Result<()> {
        let files = self.computers[0].files();
        for computer in &self.computers {
            computer.check_problems()?;
            ensure!(computer.files() == files, "the folders differ");
        }
        if !self.is_strict() {
            return Ok(());
        }
        let mut missing = &self.typed - &self.replaced;
        for text in files.values() {
            missing = &missing - &self.facts(text)?;
        }
        ensure!(missing.is_empty(), "{missing:?} is not in {files:#?}");
        Ok(())
    }
}
