//! `driftwood-relay restore`, and its warnings about what has happened since the backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driftwood_net::clock;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId};

use super::database::OpenDatabase;
use super::maintenance::{builds, describe};
use super::print_line;
use crate::admin::backup::{self, Part, Summary};
use crate::admin::drop_privileges::AsOwner;
use crate::admin::revocations::RevocationStore;
use crate::attachments::{AttachmentStore, Sha256, block_on, location};
use crate::builds::set_aside::Place;
use crate::expiry::controls::{Controls, PAUSE_KEPT};
use crate::history::shelf::Shelf;
use crate::settings::{Config, Options};
use crate::util::duration;

/// The most documents that a warning names.
const NAMES_MAX: usize = 10;

/// The warning about later events that a restore cannot detect.
const UNKNOWN: &str = "\
  - Revoked users can log in again. Copy revocations.json from the old data folder before the relay starts, or revoke them again.
  - Purged documents are back, and clients can upload them again. Purge them again.
  - Edits and attachments return only from the devices that still hold them.
  - A later pause of expiry has ended. Retention periods start again, so there is time to repeat it.
A linked relay brings back all of these by itself, except the pause.";

/// The records of a backup or a target that can show later events.
#[derive(Default)]
struct Records {
    files: BTreeSet<(DocumentName, Sha256)>,
    purged: BTreeSet<PurgeId>,
    revocations: BTreeMap<Vec<u8>, u64>,
}

impl Records {
    fn add(&mut self, part: &Part<'_>) {
        match part {
            Part::Attachment(file) => drop(self.files.insert((file.document.clone(), file.sha256))),
            Part::PurgeRecord(mark) => self.purged.extend(mark.is_purged().then_some(mark.id)),
            Part::Revocation(entry) => {
                self.revocations.insert(entry.subject.clone(), entry.value);
            }
            Part::Delta(..) | Part::Owner(_) | Part::History(_) => {}
        }
    }

    /// Describes how a target's records differ from those of the backup.
    fn news(&self, backup: &Self) -> Vec<String> {
        let revoked = self.revocations.iter();
        let revoked =
            revoked.filter(|&(subject, time)| backup.revocations.get(subject) < Some(time));
        let revoked = revoked.count();
        let purged = self.purged.difference(&backup.purged).count();
        let mut lines = Vec::new();
        lines.extend((revoked > 0).then(|| {
            format!(
                "the target has {revoked} revocations that the backup lacks; they stay in force"
            )
        }));
        lines.extend((purged > 0).then(|| format!("the target has {purged} purge records that the backup lacks; those documents stay purged")));
        // An empty bucket is a new one, and tells nothing.
        if !self.files.is_empty() {
            lines.extend(list(self.files.difference(&backup.files)).map(|it| {
                format!("the target has attachments that were uploaded after the backup, and keeps them: {it}")
            }));
            let deleted = backup.files.difference(&self.files);
            let deleted = deleted.filter(|(name, _)| !self.purged.contains(&PurgeId::of(name)));
            lines.extend(list(deleted).map(|it| {
                format!(
                    "attachments that were purged or had expired after the backup are back: {it}"
                )
            }));
        }
        lines
    }
}

/// Counts files and names their documents. Returns `None` if there are none.
fn list<'a>(files: impl Iterator<Item = &'a (DocumentName, Sha256)>) -> Option<String> {
    let mut names: Vec<_> = files.map(|(name, _)| name.as_str()).collect();
    let count = names.len();
    names.dedup();
    let shown = names.iter().take(NAMES_MAX);
    let mut shown: Vec<_> = shown.map(|it| format!("`{}`", it.escape_debug())).collect();
    shown
        .extend((names.len() > NAMES_MAX).then(|| format!("and {} more", names.len() - NAMES_MAX)));
    (count > 0).then(|| format!("{count} in {}", shown.join(", ")))
}

struct Target<'a> {
    store: &'a dyn Store,
    files: &'a AttachmentStore,
    shelf: Shelf,
    revocations: RevocationStore<'a>,
    place: Place,
}

impl Target<'_> {
    fn records(&self) -> Result<Records> {
        let mut records = Records::default();
        for file in block_on(self.files.inventory())?.files {
            records.add(&Part::Attachment(&file));
        }
        let marks = self.store.marks()?.into_iter().map(Part::PurgeRecord);
        let revocations = self.revocations.load()?.into_iter().map(Part::Revocation);
        marks.chain(revocations).for_each(|it| records.add(&it));
        Ok(records)
    }

    /// Restores a backup that has these records, and returns the lines to print.
    fn fill(&self, input: File, records: &Records) -> Result<Vec<String>> {
        let news = self.records()?.news(records);
        let target = (self.files, &self.shelf);
        let summary = backup::restore(BufReader::new(input), self.store, target, self.revocations)?;
        let mut lines = vec![describe(&summary)];
        if summary.start.is_some_and(|it| it.is_expiry_paused) {
            Controls::new(self.place.clone()).set_paused(true)?;
            lines.push(PAUSE_KEPT.into());
        }
        lines.extend(news.iter().map(|it| format!("warning: {it}")));
        lines.push(unknown(&summary));
        Ok(lines)
    }
}

fn unknown(summary: &Summary) -> String {
    let age = match summary.start {
        Some(start) => {
            let age_ms = clock::system().as_millis().saturating_sub(start.time_ms);
            format!(
                "the backup is {} old",
                duration::format(Duration::from_millis(age_ms))
            )
        }
        None => "the backup records neither its time nor whether expiry was paused".into(),
    };
    format!(
        "warning: {age}, and a restore cannot know what else the old relay has done since:\n  {UNKNOWN}"
    )
}

pub(super) fn run(
    config: &Config,
    options: &Options,
    file: &Path,
    out: &mut dyn Write,
) -> Result<bool> {
    let open = || File::open(file).with_context(|| format!("cannot read {}", file.display()));
    // Verify first, so that a damaged backup is not partly restored.
    let (mut records, merged_max) = (Records::default(), builds(options)?.merged_max());
    let checked = backup::verify_with(BufReader::new(open()?), merged_max, |it| records.add(it));
    let checked = checked.with_context(|| format!("{} cannot be used", file.display()))?;
    let input = open()?;
    let lines = if let Some(url) = &options.database_url {
        OpenDatabase::import(url, options, checked.attachments > 0, |new, files| {
            new.mark_restored()?;
            let target = Target {
                store: &*new.store,
                files,
                shelf: new.shelf(),
                revocations: new.revocations(),
                place: new.place(),
            };
            target.fill(input, &records)
        })?
    } else {
        let data = &config.data;
        let _owner = AsOwner::of(data)?;
        let store = driftwood_store::open(data, config.store)?;
        ensure!(
            store.documents()?.is_empty(),
            "{} has documents; restore into a new folder (--data)",
            data.display()
        );
        let target = Target {
            store: &*store,
            files: &location::open_for_writing(data, options)?,
            shelf: Shelf::in_folder(data),
            revocations: RevocationStore::Folder(data),
            place: Place::Folder(data.clone()),
        };
        driftwood_store::mark_restored(data)?;
        driftwood_store::populate(data, || target.fill(input, &records))?
    };
    print_line(out, &lines.join("\n")).map(|()| true)
}
