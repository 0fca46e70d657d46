//! The commands `inspect`, `verify` and `backup`.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, ensure};
use driftwood_store::files::create_private;

use super::database::OpenDatabase;
use super::print_line;
use crate::admin::drop_privileges::AsOwner;
use crate::admin::revocations::RevocationStore;
use crate::admin::{self, Request, backup, last_backup};
use crate::attachments::location;
use crate::builds::Builds;
use crate::builds::set_aside::{Place, SetAside};
use crate::history::shelf::Shelf;
use crate::server::setup;
use crate::settings::{Config, Options};

pub(super) fn inspect(
    config: &Config,
    options: &Options,
    document: Option<String>,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    answer(config, options, Request::Inspect { document }, out)
}

pub(super) fn verify(
    config: &Config,
    options: &Options,
    file: Option<&Path>,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    let Some(file) = file else {
        return answer(config, options, Request::Verify, out);
    };
    let opened = File::open(file).with_context(|| format!("cannot read {}", file.display()))?;
    let summary = backup::verify(BufReader::new(opened), builds(options)?.merged_max());
    let summary = summary.with_context(|| format!("{} cannot be used", file.display()))?;
    print_line(out, &describe(&summary))?;
    Ok(true)
}

/// Writes to a temporary name first, so that a file with the final name is always complete.
pub(super) fn backup(
    config: &Config,
    options: &Options,
    file: &Path,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    ensure!(
        !file.exists(),
        "{} already exists; choose another name",
        file.display()
    );
    let source = describe_source(config, options)?;
    let mut partial = file.as_os_str().to_owned();
    partial.push(".partial");
    let partial = Path::new(&partial);
    let made =
        create_partial(partial).with_context(|| format!("cannot create {}", partial.display()))?;
    let started_s = driftwood_net::clock::system().as_millis() / 1_000;
    let written = write_backup(config, options, &made, partial).and_then(|summary| {
        fs::rename(partial, file)?;
        // Make the rename durable.
        driftwood_store::sync_folder(&file.with_file_name("."))?;
        Ok(summary)
    });
    let summary = written.inspect_err(|_| {
        let _ = fs::remove_file(partial);
    })?;
    print_line(out, &describe(&summary))?;
    // Scripts read the summary on the standard output.
    print_line(&mut std::io::stderr(), &format!("from {source}"))?;
    if !summary.is_complete() {
        print_line(
            out,
            "run `driftwood-relay verify` to list the damaged documents and attachments",
        )?;
    } else if let Err(error) = record_backup(config, options, started_s) {
        let text = format!(
            "warning: the backup is complete, but the relay's metrics will not show it: {error:#}"
        );
        print_line(out, &text)?;
    }
    Ok(summary.is_complete())
}

/// Names the store that a command reads, so that an operator notices a wrong one.
fn describe_source(config: &Config, options: &Options) -> anyhow::Result<String> {
    if let Some(url) = &options.database_url {
        let open = OpenDatabase::connect(url, options)?;
        return Ok(format!("the database {}", open.database.address()));
    }
    let state = match admin::ask(&config.data, &Request::LinkedRelays, &mut std::io::sink()) {
        Ok(None) => "no relay is running on it",
        // An older relay does not know the request.
        _ => "a relay is running on it",
    };
    let path = std::path::absolute(&config.data)?;
    Ok(format!("the folder {}; {state}", path.display()))
}

/// Creates a backup's temporary file. It replaces the leftover of an interrupted backup, whose permissions may be too open.
fn create_partial(path: &Path) -> anyhow::Result<File> {
    if let Ok(leftover) = File::open(path) {
        claim(&leftover, path)?;
        fs::remove_file(path)?;
    }
    let made = create_private(path)?;
    claim(&made, path)?;
    Ok(made)
}

/// Locks the file at `path` until it is closed. Otherwise one backup could give its final name to another's unfinished file.
#[cfg(unix)]
fn claim(file: &File, path: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    // A file system without locks must still get its backup.
    let is_free = !matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock));
    let inode = file.metadata()?.ino();
    ensure!(
        is_free && fs::metadata(path).is_ok_and(|it| it.ino() == inode),
        "another backup is writing it; wait for that one, or choose another name"
    );
    Ok(())
}

/// A lock would keep the backup from reading its own file back.
#[cfg(not(unix))]
fn claim(_: &File, _: &Path) -> anyhow::Result<()> {
    Ok(())
}

/// Writes a backup, then reads it back to check that it is complete.
fn write_backup(
    config: &Config,
    options: &Options,
    made: &File,
    path: &Path,
) -> anyhow::Result<backup::Summary> {
    let mut writer = BufWriter::new(made);
    answer(config, options, Request::Backup, &mut writer)?;
    writer.flush()?;
    drop(writer);
    made.sync_all()?;
    let written = File::open(path)?;
    let summary = backup::read(BufReader::new(written), None, |_| Ok(()));
    summary.context("the backup is incomplete; if a relay is running, its log has the cause")
}

/// Records a backup's time for the metric `backup_age_seconds`.
fn record_backup(config: &Config, options: &Options, time_s: u64) -> anyhow::Result<()> {
    if let Some(url) = &options.database_url {
        let open = OpenDatabase::existing(url, options)?;
        return last_backup::write(&open.place(), time_s);
    }
    let _owner = AsOwner::of(&config.data)?;
    last_backup::write(&Place::Folder(config.data.clone()), time_s)
}

pub(super) fn describe(summary: &backup::Summary) -> String {
    let mut parts = vec![format!(
        "{} documents in {} deltas",
        summary.documents, summary.deltas
    )];
    for (count, label) in [
        (summary.attachments, "attachments"),
        (summary.histories, "histories"),
        (summary.owners, "ownership records"),
        (summary.purge_records, "purge records"),
        (summary.revocations, "revocations"),
        (
            summary.unmerged,
            "documents too large to merge within --memory",
        ),
        (summary.skipped, "damaged documents skipped"),
        (summary.skipped_attachments, "damaged attachments skipped"),
        (summary.skipped_histories, "damaged histories skipped"),
    ] {
        parts.extend((count > 0).then(|| format!("{count} {label}")));
    }
    let mut text = parts.join(", ");
    if summary.predates_revocations {
        text.push_str("\nwarning: an older relay wrote this backup, without revocations and replica owners; after a restore, revoke those users again");
    }
    text
}

/// Creates the memory budget for merges that the command itself runs. Unlike a relay, it does not persist which merges
/// failed.
pub(super) fn builds(options: &Options) -> anyhow::Result<Builds> {
    let memory = setup::memory(options)?;
    Ok(Builds::new(
        memory.total,
        memory.limits.decoded_bytes,
        SetAside::open(Place::Memory),
    ))
}

/// Executes a request that only reads: on the database, in the running relay, or on the folder if no relay is running.
pub(super) fn answer(
    config: &Config,
    options: &Options,
    request: Request,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    if let Some(url) = &options.database_url {
        let open = OpenDatabase::existing(url, options)?;
        let files = open.attachments(options)?;
        return admin::execute(
            request,
            &*open.store,
            (&files, &open.shelf()),
            (open.revocations(), &open.place()),
            &builds(options)?,
            out,
            &AtomicBool::new(false),
        );
    }
    let data = &config.data;
    if let Some(answer) = admin::ask(data, &request, out)? {
        return Ok(answer);
    }
    ensure!(
        data.exists(),
        "there is no data folder {}; check --data",
        data.display()
    );
    let _owner = AsOwner::of(data)?;
    // An unmounted disk must not produce an empty backup that looks valid.
    ensure!(
        !matches!(request, Request::Backup) || driftwood_store::kind_of(data)?.is_some(),
        "there is no store in {}; check --data",
        data.display()
    );
    let store = driftwood_store::open_to_read(data, config.store)?;
    admin::execute(
        request,
        &*store,
        (&location::open(data, options)?, &Shelf::in_folder(data)),
        (RevocationStore::Folder(data), &Place::Folder(data.clone())),
        &builds(options)?,
        out,
        &AtomicBool::new(false),
    )
}
