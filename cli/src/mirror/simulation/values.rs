//! Random stories in which three mirrors and a command keep replacing the same few values of one note.
//!
//! Uploads are rare and the relay sometimes loses its data, so each mirror repairs another subset of the edits, and the repairs cross
//! each other. Values share digits, so a character-by-character merge of two is a third. Every line of every file must at all times
//! consist of values that were typed in their place, and a value may vanish only if a user has replaced it.

use std::collections::BTreeSet;

use anyhow::{bail, ensure, Context as _, Result};
use fastrand::Rng;

use super::computer::{Blobs, Computer};
use super::memory::{Logs, MemoryStore};
use crate::batch::Batch;
use crate::markdown::Markdown;
use crate::mirror::crossing::Resolution;
use crate::note::{FILE, SAVED_BY};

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
    relay: Logs,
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
            relay: Logs::default(),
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
            match self.random.u8(..24) {
                0 => self.cross()?,
                1 | 2 => {
                    let fact = self.new_fact();
                    self.edit(at, fact)?;
                }
                3 => {
                    self.trace.push("the relay loses its data".into());
                    self.relay = Logs::default();
                }
                4 if at != COMMAND => {
                    let writes = self.random.u32(..8);
                    self.computers[at].folder.lifetime.0.set(Some(writes));
                    self.trace.push(format!("{at} will be killed"));
                }
                5..=8 => self.upload(at)?,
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
            let edited = self.with_fact(self.facts(&text)?, fact)?;
            self.save(at, &edited);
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

    /// Uploads the changes to each document in one delta, as a catch-up does.
    ///
    /// That delta hides the versions in between, so the changes go one by one if it has an unrepaired crossing, or if the other writers
    /// have different parts of it. A mirror could then show the character-by-character merge, as the guide says.
    fn upload(&mut self, at: usize) -> Result<()> {
        let store = self.computers.get(at).map_or(&self.command, |it| &it.store);
        let batch = Batch::on(Box::new(store.clone()), self.computers[0].now_ms)?;
        for document in batch.names.listed.keys() {
            let (doc, since) = (batch.load(document)?, self.relay.version(document));
            let log = batch.log(document)?;
            let missing = log.iter().filter(|it| !since.includes(it.to()));
            let saves = doc.map(FILE).conflicts(SAVED_BY);
            let is_last = |dot| log.last().is_some_and(|it| it.to().contains(dot));
            let is_resolved = matches!(&saves[..], [only] if is_last(only.dot))
                && Resolution::of(&batch, document, &doc)?.is_none();
            let stores = self
                .computers
                .iter()
                .map(|it| &it.store)
                .chain([&self.command]);
            let others = stores.enumerate().filter(|it| it.0 != at);
            let parts = others.map(|(_, other)| {
                let version = other.logs.borrow().version(document);
                let has = log.iter().map(|it| version.includes(it.to()));
                has.collect::<Vec<_>>()
            });
            if missing.count() > 1 && is_resolved && parts.collect::<BTreeSet<_>>().len() == 1 {
                self.relay.append(document, &doc.delta_since(&since));
            }
        }
        self.relay.receive(&store.logs.borrow());
        self.trace.push(format!("{at} uploads"));
        Ok(())
    }

    /// Downloads without uploading. Returns whether the writer has more to do.
    fn sync(&mut self, at: usize) -> Result<bool> {
        let Some(computer) = self.computers.get_mut(at) else {
            self.command.logs.borrow_mut().receive(&self.relay);
            self.trace.push("the command downloads".into());
            return Ok(false);
        };
        let reported = computer.actions.len();
        computer.now_ms += 1_000;
        computer.scan()?;
        let is_busy = computer.sync(&self.relay, &mut Blobs::new())?;
        self.trace
            .push(format!("{at} syncs {:?}", &computer.actions[reported..]));
        for (path, text) in computer.files() {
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
        let mut missing = &self.typed - &self.replaced;
        for text in files.values() {
            missing = &missing - &self.facts(text)?;
        }
        ensure!(missing.is_empty(), "{missing:?} is not in {files:#?}");
        Ok(())
    }
}
