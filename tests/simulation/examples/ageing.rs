//! Ages a workspace in simulated time, and reports what it costs after each year.
//!
//! ```sh
//! cargo run --release -p driftwood-simulation --example ageing -- [YEARS] [BOT_MINUTES]
//! ```
//!
//! The relay flushes once for each of the bot's writes, so set `TMPDIR` to a folder in memory.

use std::collections::VecDeque;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use driftwood_client::storage::Storage;
use driftwood_client_core::Action;
use driftwood_crdt::{Delta, Doc};
use driftwood_simulation::direct::{Client, DAY_MS, Site};
use driftwood_store::LogStore;
use driftwood_sync::DocumentName;
use driftwood_sync::deletion::Content;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const USERS: usize = 20;
const NOTES_PER_DAY: usize = 2;
const LIVE_NOTES: usize = 200;
const NOTE_CHARS: usize = 2_000;
/// Each user replaces this many characters a day, in one note and in the team page.
const EDIT_CHARS: usize = 100;
const FILE_BYTES: usize = 20_000;
const RETENTION: &str = ":deleted=30d,attachments=30d";

struct Team {
    site: Site,
    users: Vec<Client>,
    notes: VecDeque<DocumentName>,
    created: usize,
    /// A device that keeps the whole workspace, and its data folder.
    device: Client,
    storage: Storage,
}

fn name(text: &str) -> DocumentName {
    DocumentName::new(&format!("team/{text}")).expect("a valid name")
}

fn words(site: &Site, length: usize) -> String {
    let letter = |_| char::from(b"etaoinshrdlu  "[site.below(14)]);
    (0..length).map(letter).collect()
}

fn folder_bytes(path: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(path)? {
        let (path, metadata) = entry.and_then(|it| Ok((it.path(), it.metadata()?)))?;
        bytes += if metadata.is_dir() {
            folder_bytes(&path)?
        } else {
            metadata.len()
        };
    }
    Ok(bytes)
}

/// Inserts words at a random place, and deletes as many characters at another. A new text gets its first content.
fn rewrite(site: &Site, doc: &mut Doc) -> Delta {
    let length = doc.text("body").len();
    let count = if length == 0 { NOTE_CHARS } else { EDIT_CHARS };
    let mut edit = doc.edit(site.now());
    let inserted = edit
        .text("body")
        .insert(site.below(length + 1), &words(site, count));
    inserted.expect("the offset is valid");
    if length > 0 {
        let start = site.below(length);
        let deleted = edit.text("body").delete(start..start + count);
        deleted.expect("the range is valid");
    }
    edit.commit()
}

impl Team {
    /// A user downloads a document, changes it, and leaves. Only the team page stays on the user's device.
    fn change(
        &mut self,
        user: usize,
        name: &DocumentName,
        change: impl FnOnce(&Site, &mut Doc) -> Delta,
    ) {
        let (site, client) = (&mut self.site, &mut self.users[user]);
        client.open(name);
        site.sync(client);
        client.edit(name, |doc| change(site, doc));
        site.sync(client);
        if !name.as_str().ends_with("page") {
            client.forget(name);
        }
        client.take_appended();
        site.disconnect(client);
    }

    /// Creates a note with a file, and deletes the oldest one. Every second deletion discards the content.
    fn replace_note(&mut self) {
        self.created += 1;
        let (user, note) = (
            self.created % USERS,
            name(&format!("note-{}", self.created)),
        );
        let content = words(&self.site, FILE_BYTES).into_bytes();
        let hash = self.site.attach(&format!("user{user}"), &note, content);
        self.change(user, &note, rewrite);
        self.change(user, &note, |site, doc| {
            let mut edit = doc.edit(site.now());
            edit.map("files")
                .set("photo", hash.as_str())
                .expect("the value is small");
            edit.commit()
        });
        self.notes.push_back(note);
        if self.notes.len() > LIVE_NOTES {
            let oldest = self.notes.pop_front().expect("there are notes");
            let content = [Content::Kept, Content::Discarded][self.created % 2];
            self.change(user, &oldest, |site, doc| {
                let delta = Action::Delete.delta::<Box<dyn Error>>(doc, content, site.now());
                let delta = delta.ok().flatten().expect("the note can be deleted");
                doc.merge(&delta)
                    .expect("the deletion starts from this version");
                delta
            });
        }
    }

    /// A process without storage records its run.
    fn run_bot(&mut self, status: &DocumentName) {
        let (mut bot, site) = (self.site.client("bot", true), &mut self.site);
        bot.open(status);
        site.sync(&mut bot);
        bot.edit(status, |doc| {
            let mut edit = doc.edit(site.now());
            let time = site.now().cast_signed();
            edit.map("status")
                .set("last run", time)
                .expect("the value is small");
            edit.commit()
        });
        site.sync(&mut bot);
        site.disconnect(&mut bot);
    }

    fn live_through_day(&mut self, bot_minutes: u64) {
        (0..NOTES_PER_DAY).for_each(|_| self.replace_note());
        for user in 0..USERS {
            let note = self.notes[self.site.below(self.notes.len())].clone();
            self.change(user, &note, rewrite);
            self.change(user, &name("page"), rewrite);
        }
        let (status, step_ms) = (name("status"), bot_minutes * 60_000);
        for _ in 0..DAY_MS / step_ms {
            self.run_bot(&status);
            self.site.pass(step_ms);
        }
        self.site.sync(&mut self.device);
        self.site.disconnect(&mut self.device);
    }

    /// Writes the device's downloads to its data folder, and collects its tombstones.
    fn store(&mut self) -> Result<()> {
        let mut transaction = self.storage.transaction()?;
        for (name, delta) in self.device.take_appended() {
            transaction.append(&name, &Delta::decode(&delta)?)?;
        }
        transaction.commit()?;
        Ok(self.storage.collect_garbage()?)
    }

    fn report(&mut self, years: u64, relay_folder: &Path) -> Result<()> {
        let mut new = self.site.client("user0", false);
        new.open_workspace("team/");
        self.site.sync(&mut new);
        self.site.disconnect(&mut new);
        let live = self.notes.iter().cloned().chain([name("page")]);
        let content: usize = live.map(|it| new.doc(&it).text("body").len()).sum();
        let before = self.device.sent + self.device.received;
        self.site.sync(&mut self.device);
        self.site.disconnect(&mut self.device);
        println!(
            "| {years} | {content} | {} | {} | {} | {} | {} | {} |",
            new.received,
            self.device.sent + self.device.received - before,
            folder_bytes(relay_folder)?,
            self.site.files() * FILE_BYTES,
            folder_bytes(self.storage.path())?,
            new.doc(&name("status")).version().len(),
        );
        Ok(())
    }
}

fn main() -> Result<()> {
    let argument = |index, default| {
        std::env::args()
            .nth(index)
            .map_or(Ok(default), |it| it.parse())
    };
    let (years, bot_minutes): (u64, u64) = (argument(1, 10)?, argument(2, 1)?.max(1));
    let folder = tempfile::tempdir()?;
    let relay_folder = folder.path().join("relay");
    let site = Site::new(Arc::new(LogStore::open(&relay_folder)?), &[RETENTION]);
    let mut device = site.client("user0", false);
    device.open_workspace("team/");
    let mut team = Team {
        users: (0..USERS)
            .map(|it| site.client(&format!("user{it}"), false))
            .collect(),
        site,
        notes: VecDeque::new(),
        created: 0,
        device,
        storage: Storage::open(folder.path().join("device"))?,
    };
    println!(
        "| Years | Live text | First download | Reconnect | Relay's log | Relay's files | Device | IDs of the bot |"
    );
    println!("|--:|--:|--:|--:|--:|--:|--:|--:|");
    for year in 1..=years {
        for day in 0..365 {
            team.live_through_day(bot_minutes);
            if day % 7 == 0 {
                team.store()?;
            }
        }
        team.report(year, &relay_folder)?;
    }
    Ok(())
}
