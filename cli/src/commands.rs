//! Command dispatch and shared helpers. Each command has its own module.

mod edit;
mod forget;
mod history;
mod list;
mod manual;
mod mirror;
mod new;
mod preflight;
mod recover;
mod refused;
mod rename;
mod replay;
mod search;
mod set;
mod show;
mod sync;
mod transfer;
mod tui;
mod watch;

use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use driftwood_client::storage::{Lease, Storage, Transaction};
use driftwood_client::{DocumentName, text};
use driftwood_crdt::Doc;
use etcetera::BaseStrategy as _;

pub(crate) use self::preflight::Unreachable;
use crate::access::Access;
use crate::args::{Args, Command};
use crate::folder::Folder;
use crate::names::NoteName;
use crate::note::notebook;
use crate::output::complain;
use crate::prefix;
use crate::source::{Choice, Source};

/// The result of a command that ran to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    /// Part of the work failed, and the cause has been printed.
    Failed,
    /// The local part is done, but a relay could not be reached or did not confirm in time.
    NotConfirmed,
    Interrupted,
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> Self {
        ExitCode::from(match outcome {
            Outcome::Done => 0,
            Outcome::Failed => 1,
            Outcome::NotConfirmed => 3,
            Outcome::Interrupted => 130,
        })
    }
}

pub(crate) fn run(mut args: Args) -> Result<Outcome> {
    match &args.command {
        Command::Completions { shell } => return manual::completions(*shell),
        Command::Man { dir } => return manual::man(dir.as_deref()),
        _ => {}
    }
    let (main, mut choice) = (open_storage(args.data, &args.command)?, None);
    let source = match (&args.command, &args.folder) {
        (
            Command::Mirror {
                dir, relay, prefix, ..
            },
            _,
        ) => {
            let made = Choice::make(&main, Folder::create(dir)?, relay.clone(), prefix.clone())?;
            choice.insert(made).source.clone()
        }
        (_, Some(folder)) => Source::of(&main, folder)?,
        (_, None) => Source::default(),
    };
    let storage = match source.own_data(main.path()) {
        Some(own) => open_storage(Some(own), &args.command)?,
        None => main,
    };
    let storage = args
        .plain_prefix
        .iter()
        .fold(storage, Storage::with_plain_prefix);
    prefix::set(source.prefix);
    for note in args.command.notes_mut() {
        note.document = prefix::document(note.as_str())?;
    }
    crate::names::resolve(&storage, args.command.notes_mut())?;
    let collects = matches!(
        args.command,
        Command::Edit { .. } | Command::Sync { .. } | Command::Tui { .. } | Command::Mirror { .. }
    );
    // `sync` reports refusals in its summary, and the commands that keep running report them as they happen.
    let uploads = matches!(
        args.command,
        Command::Tui { .. }
            | Command::Mirror { once: true, .. }
            | Command::Replay { .. }
            | Command::Show { at: Some(_), .. }
            | Command::Log { .. }
            | Command::Diff { .. }
            | Command::Restore { .. }
    );
    let refusals = uploads
        .then(|| refused::Watch::start(&storage))
        .transpose()?;
    let result = dispatch(args.command, &storage, choice, &args.access, args.json);
    let outcome = match refusals {
        Some(refusals) => refusals.finish(result)?,
        None => result?,
    };
    if collects
        && outcome == Outcome::Done
        && let Err(error) = storage.collect_garbage()
    {
        complain(format_args!(
            "warning: garbage collection skipped: {error:#}"
        ));
    }
    Ok(outcome)
}

#[allow(clippy::too_many_lines, reason = "one arm for each command")]
fn dispatch(
    command: Command,
    storage: &Storage,
    choice: Option<Choice>,
    access: &Access,
    json: bool,
) -> Result<Outcome> {
    match command {
        Command::New {
            name,
            title,
            text,
            from,
        } => new::run(
            storage,
            &name,
            title.as_deref(),
            text.as_deref(),
            from.as_deref(),
            json,
        ),
        Command::Edit { name, from } => edit::run(storage, &name, from.as_deref(), json),
        Command::Show {
            name,
            body,
            at: None,
            ..
        } => show::run(storage, &name, body, json),
        Command::Show { .. }
        | Command::Log { .. }
        | Command::Diff { .. }
        | Command::Restore { .. } => block_on(history::run((storage, access), command, json)),
        Command::List { all } => list::run(storage, all, json),
        Command::Set { name, key, value } => set::run(storage, &name, &key, &value, json),
        Command::Search { query, regex } => search::run(storage, &query, regex, json),
        Command::Rename { name, new_name } => rename::run(storage, &name, &new_name, json),
        Command::Import { dir, overwrite } => transfer::import(storage, &dir, overwrite, json),
        Command::Export { dir, overwrite } => transfer::export(storage, &dir, overwrite, json),
        Command::Mirror {
            dir,
            once,
            allow_mass_deletion,
            poll,
            ..
        } => {
            let choice = choice.expect("`run` has chosen the folder's source");
            let options = mirror::Options {
                relay: choice.source.relay.clone(),
                once,
                allow_mass_deletion,
                poll,
                json,
            };
            block_on(mirror::run(storage, &dir, &choice, access, options))
        }
        Command::Completions { .. } | Command::Man { .. } => {
            unreachable!("they need no data folder")
        }
        Command::Recover { name } => block_on(recover::run(storage, &name, json)),
        Command::Refused(args) => block_on(refused::run(storage, access, args, json)),
        Command::Forget { name, unsynced } => forget::run(storage, &name, unsynced, json),
        Command::Sync {
            names,
            relay,
            wait,
            timeout,
        } => {
            let relay = relay_or_last(storage, relay)?
                .context("no relay is known yet; pass --relay ws://HOST:PORT")?;
            let options = sync::Options {
                names: &names,
                relay: &relay,
                wait: wait.into(),
                timeout: Duration::from_secs(timeout.into()),
            };
            let refusals = refused::Watch::start(storage)?;
            block_on(preflight::run(storage, access, &relay, None))?;
            let mut report = block_on(sync::run(storage, access, options))?;
            refusals.remind();
            report.add_refusals(&refusals.new_work()?);
            report.print(json).map(|()| report.outcome())
        }
        Command::Tui {
            name,
            relay,
            called,
        } => {
            let identity = tui::identity(storage, called.as_deref())?;
            block_on(tui::run(storage, name, relay, access, identity))
        }
        Command::Watch { name, relay } => block_on(watch::run(storage, &name, relay, access, json)),
        Command::Replay {
            trace,
            name,
            relay,
            rate,
            batch,
        } => {
            let options = replay::Options {
                trace,
                name: name.document,
                relay,
                rate,
                batch: batch as usize,
                access: access.clone(),
                json,
            };
            block_on(replay::run(storage, options))
        }
    }
}

/// The file name that means standard input.
const STDIN: &str = "-";

/// The maximum size of an input file. No relay stores a larger document, whatever its settings.
const INPUT_MIB_MAX: u32 = 512;

/// The default of a relay's `--max-document-bytes`.
const RELAY_DEFAULT_MIB: usize = 48;

/// Reads and parses a file or standard input.
fn read_input<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    let (bytes, source) = if path == Path::new(STDIN) {
        (
            text::read_within(std::io::stdin(), INPUT_MIB_MAX),
            "standard input".into(),
        )
    } else {
        (
            text::read_file_within(path, INPUT_MIB_MAX),
            path.to_string_lossy(),
        )
    };
    let bytes = bytes.with_context(|| format!("cannot read {source}"))?;
    if bytes.len() > RELAY_DEFAULT_MIB << 20 {
        crate::output::complain(format_args!(
            "warning: {source} exceeds {RELAY_DEFAULT_MIB} MiB, a relay's default limit for a document, so the note may not sync; split it"
        ));
    }
    parse(&bytes).with_context(|| format!("cannot read {source}"))
}

fn block_on<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?
        .block_on(command)
}

/// The time in milliseconds since 1970.
fn now_ms() -> u64 {
    driftwood_client::now().as_millis()
}

fn open_storage(folder: Option<PathBuf>, command: &Command) -> Result<Storage> {
    let folder = match folder {
        Some(folder) => folder,
        None => etcetera::base_strategy::choose_native_strategy()
            .context("cannot determine the default data folder; use --data FOLDER")?
            .data_dir()
            .join("driftwood"),
    };
    let storage = Storage::open(folder).context("cannot use the data folder (--data)")?;
    Ok(storage.with_label(&format!("driftwood {}", command.name())))
}

/// Fails if `name` is the reserved name of the notebook, the document that lists the notes.
fn check_is_note(name: &DocumentName) -> Result<()> {
    if *name == notebook() {
        bail!("`{name}` is reserved for the list of notes; choose another name");
    }
    Ok(())
}

/// Loads a document that must exist. To edit it, pass a `lease`, which reserves a replica ID.
fn load_existing(store: &Transaction, name: &NoteName, lease: Option<&Lease>) -> Result<Doc> {
    if store.version(name)?.is_empty() {
        bail!(
            "no note `{name}` on this device; see `driftwood list`, download it with `driftwood sync {name}`, or create it with `driftwood new {name}`"
        );
    }
    Ok(match lease {
        Some(lease) => store.load(name, lease)?,
        None => store.read(name)?,
    })
}

/// Returns the relay URL that the user passed, or else that of the last relay this device connected to.
fn relay_or_last(storage: &Storage, named: Option<String>) -> Result<Option<String>> {
    match named {
        Some(url) => Ok(Some(url)),
        None => Ok(storage.transaction()?.last_relay().map(str::to_owned)),
    }
}

/// Like [`relay_or_last`], for a command that is about to connect.
async fn checked_relay(
    storage: &Storage,
    access: &Access,
    named: Option<String>,
) -> Result<Option<String>> {
    let relay = relay_or_last(storage, named)?;
    if let Some(url) = &relay {
        preflight::run(storage, access, url, None).await?;
    }
    Ok(relay)
}

/// Completes on Ctrl-C or SIGTERM.
async fn interrupted() {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        if let Ok(mut terminate) = signal(SignalKind::terminate()) {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
            return;
        }
    }
    // If the handler cannot be installed, wait forever: Ctrl-C then terminates the process directly.
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Formats a count with its noun, such as `1 change` or `12 changes`.
fn count(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}
