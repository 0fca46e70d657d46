//! `driftwood-relay migrate`: copies documents, attachments, histories, replica owners, purge records, revocations and a
//! pause of expiry between data folders and databases.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::{Context as _, ensure};
use driftwood_store::Store;
use driftwood_sync::RevocationEntry;

use super::database::OpenDatabase;
use super::maintenance::describe;
use super::print_line;
use crate::admin::drop_privileges::{self, AsOwner};
use crate::admin::revocations::RevocationStore;
use crate::admin::{self, backup, histories};
use crate::attachments::{AttachmentStore, block_on, location};
use crate::builds::set_aside::Place;
use crate::expiry::controls::{Controls, PAUSE_KEPT};
use crate::history::shelf::Shelf;
use crate::settings::{Config, Options};

pub(super) fn run(
    config: &Config,
    options: &Options,
    from: &Path,
    to: &Path,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    let to_url = database_url(to)?;
    let summary = if let Some(url) = database_url(from)? {
        let old = OpenDatabase::existing(&url, options)?;
        let files = match old.runtime.block_on(old.database.attachments_url())? {
            Some(bucket) => location::open_bucket(&bucket, options)?,
            None => AttachmentStore::empty(),
        };
        let source = Source {
            store: &*old.store,
            shelf: old.shelf(),
            files: &files,
            revocations: old.revocations().load()?,
            is_expiry_paused: Controls::new(old.place()).is_paused()?,
        };
        match to_url {
            Some(url) => source.to_database(&url, options, out)?,
            None => source.to_folder(to, None, config, options, out)?,
        }
    } else {
        ensure!(
            !from.is_file(),
            "--from {} is a file, not a data folder; to load a backup, run `driftwood-relay restore`",
            from.display()
        );
        let is_there = driftwood_store::kind_of(from)?.is_some();
        ensure!(is_there, "there is no store in {}", from.display());
        if to_url.is_none() {
            prepare_folder(from, to)?;
        }
        let _owner = AsOwner::of(from)?;
        let old = driftwood_store::open_to_read(from, None)?;
        let source = Source {
            store: &*old,
            shelf: Shelf::in_folder(from),
            files: &location::open_recorded(from, options)?,
            revocations: RevocationStore::Folder(from).load()?,
            is_expiry_paused: Controls::new(Place::Folder(from.to_owned())).is_paused()?,
        };
        let summary = match to_url {
            Some(url) => source.to_database(&url, options, out),
            None => source.to_folder(to, Some(from), config, options, out),
        };
        summary?
    };
    print_line(out, &describe(&summary))?;
    Ok(summary.is_complete())
}

/// The database URL in an argument, given directly or as `env:NAME`; `None` for a folder.
fn database_url(argument: &Path) -> anyhow::Result<Option<String>> {
    let text = argument.to_string_lossy();
    if let Some(name) = text.strip_prefix("env:").filter(|_| !argument.exists()) {
        let url = std::env::var(name).with_context(|| format!("cannot read ${name}"))?;
        return Ok(Some(url));
    }
    let is_url = text.starts_with("postgres://") || text.starts_with("postgresql://");
    Ok(is_url.then(|| text.into_owned()))
}

fn prepare_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    let is_same =
        fs::canonicalize(to).is_ok_and(|to| fs::canonicalize(from).is_ok_and(|it| it == to));
    ensure!(
        !is_same,
        "{} is the source folder; choose a new one (--to)",
        to.display()
    );
    drop_privileges::create_with_owner_of(to, from)
        .with_context(|| format!("cannot create {}", to.display()))
}

struct Source<'a> {
    store: &'a dyn Store,
    files: &'a AttachmentStore,
    shelf: Shelf,
    revocations: Vec<RevocationEntry>,
    is_expiry_paused: bool,
}

impl Source<'_> {
    fn to_folder(
        &self,
        to: &Path,
        from: Option<&Path>,
        config: &Config,
        options: &Options,
        out: &mut dyn Write,
    ) -> anyhow::Result<backup::Summary> {
        let new = driftwood_store::open(to, config.store)?;
        ensure!(
            new.documents()?.is_empty(),
            "{} has documents; choose a new folder (--to)",
            to.display()
        );
        let files = location::open_for_writing(to, options)?;
        driftwood_store::populate(to, || {
            if let Some(from) = from {
                driftwood_store::copy_relay_id(from, to)?;
            }
            self.copy(
                &*new,
                (&files, &Shelf::in_folder(to)),
                (RevocationStore::Folder(to), Place::Folder(to.to_owned())),
                out,
            )
        })
    }

    fn to_database(
        &self,
        url: &str,
        options: &Options,
        out: &mut dyn Write,
    ) -> anyhow::Result<backup::Summary> {
        let has_attachments = !block_on(self.files.document_ids())?.is_empty();
        OpenDatabase::import(url, options, has_attachments, |new, files| {
            self.copy(
                &*new.store,
                (files, &new.shelf()),
                (new.revocations(), new.place()),
                out,
            )
        })
    }

    fn copy(
        &self,
        store: &dyn Store,
        (files, target): (&AttachmentStore, &Shelf),
        (revocations, place): (RevocationStore<'_>, Place),
        out: &mut dyn Write,
    ) -> anyhow::Result<backup::Summary> {
        let mut summary = backup::copy(self.store, store, |name, why| {
            print_line(out, &format!("`{}`: {why}", name.as_str().escape_debug()))
        })?;
        revocations.add(&self.revocations)?;
        summary.revocations = self.revocations.len() as u64;
        let copied = admin::attachments::copy(self.store, self.files, files)?;
        let damaged = histories::for_each(self.store, &self.shelf, |bytes| {
            summary.histories += 1;
            histories::import(store, target, bytes)
        })?;
        summary.skipped_histories = damaged.len() as u64;
        for message in copied.damaged.iter().chain(&damaged) {
            print_line(out, message)?;
        }
        summary.add_attachments(&copied);
        if self.is_expiry_paused {
            Controls::new(place).set_paused(true)?;
            print_line(out, PAUSE_KEPT)?;
        }
        Ok(summary)
    }
}
