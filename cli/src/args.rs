//! The command-line arguments.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Parser, Subcommand, ValueEnum, ValueHint};
use driftwood_client::{DocumentName, Level};

use crate::access::Access;
use crate::names::NoteName;
use crate::note;

/// Edit and sync Driftwood documents from a terminal, offline first.
#[derive(Debug, Parser)]
#[command(name = "driftwood", version, about, after_help = EXIT_CODES)]
pub(crate) struct Args {
    /// Data folder [default: the platform's data folder]
    #[arg(long, global = true, value_name = "FOLDER", env = "DRIFTWOOD_DATA")]
    pub(crate) data: Option<PathBuf>,

    /// Use the notes and the relay of this mirrored folder
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) folder: Option<PathBuf>,

    /// Print JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,

    /// Treat the notes under this prefix as unencrypted although their names contain `.e2ee/` (repeatable; the relay needs it too)
    #[arg(long, global = true, value_name = "PREFIX")]
    pub(crate) plain_prefix: Vec<String>,

    #[command(flatten)]
    pub(crate) access: Access,

    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXIT_CODES: &str = "\
Exit codes: 0 success, 1 failure, 2 usage error, 3 a relay could not be reached or did not confirm in time (all local \
work is kept), 130 interrupted (`watch` and `mirror` exit with 0 when interrupted).";

const KEYS: &str = "\
Keys:
  title TEXT          the note's title
  tag:add TAG         adds a tag                 tag:remove TAG    removes a tag
  todo:add TEXT       adds a to-do at the end    todo:remove N     removes the Nth
  todo:done N         ticks the Nth              todo:open N       unticks it
  likes N             adds N likes, -N subtracts them
  listed no           unlists the note on all devices and keeps its text; `listed yes` restores it
  meta:KEY VALUE      any other key of `meta`; VALUE is JSON, or else text

Examples:
  driftwood set trip title \"A trip\"
  driftwood set trip tag:add beach
  driftwood set trip likes 1";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a note and add it to the notebook
    New {
        /// Name that identifies the note on all devices
        #[arg(value_parser = name)]
        name: NoteName,
        /// Initial title
        #[arg(long, allow_hyphen_values = true)]
        title: Option<String>,
        /// Initial text
        #[arg(long, allow_hyphen_values = true)]
        text: Option<String>,
        /// Read the text and front matter from this Markdown file (`-` for standard input)
        #[arg(long, value_name = "FILE", conflicts_with = "text")]
        from: Option<PathBuf>,
    },
    /// Edit a note's text in $VISUAL or $EDITOR, or replace it from a file
    Edit {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// Read the new text from this file (UTF-8 or UTF-16; `-` for standard input) instead of opening an editor
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
    },
    /// Show a note
    Show {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// Print only the raw text
        #[arg(long, conflicts_with = "json")]
        body: bool,
        /// Show this version from the relay's history: an ID from `log`, its start, or a name
        #[arg(long, value_name = "VERSION")]
        at: Option<String>,
        /// Relay URL for --at: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
    },
    /// List a note's versions on the relay, newest first
    Log {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// The most versions to list
        #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=3000))]
        limit: u16,
        /// First give the present version this name, so that the relay keeps it
        #[arg(long = "name", value_name = "LABEL")]
        label: Option<String>,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
    },
    /// Show who changed what between two versions of a note
    Diff {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// The older version: an ID from `log`, its start, or a name [default: the one before the newest]
        from: Option<String>,
        /// The newer version [default: the newest]
        to: Option<String>,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
    },
    /// Restore a version of a note on all devices, as a new change
    Restore {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// An ID from `log`, its start, or a name
        version: String,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
    },
    /// List the notes
    List {
        /// Include documents that are not in the notebook
        #[arg(long)]
        all: bool,
    },
    /// Change a note's title, tags, to-dos or other fields
    #[command(after_help = KEYS)]
    Set {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// What to change; see below
        key: SetKey,
        /// The new value
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Search names, fields, tags, to-dos and text, ignoring case; exits with 1 if nothing matches
    Search {
        /// The text to find
        query: String,
        /// Treat the query as a regular expression
        #[arg(long)]
        regex: bool,
    },
    /// Rename a note on all devices; concurrent edits are kept
    Rename {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// The new name, which is also its path in an exported folder
        #[arg(value_parser = name)]
        new_name: NoteName,
    },
    /// Create a note for each Markdown file in a folder
    Import {
        /// The folder, including its subfolders
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Replace the content of notes that differ from their file
        #[arg(long)]
        overwrite: bool,
    },
    /// Write each note to a Markdown file in a folder
    Export {
        /// The folder; created if it does not exist
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Replace files that differ from their note
        #[arg(long)]
        overwrite: bool,
    },
    /// Sync a folder of Markdown files and attachments with the notes, both ways, until interrupted
    Mirror {
        /// The folder; created if it does not exist
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Relay URL: ws://, wss:// or quic:// [default: this folder's relay; for the first folder, the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
        /// Keep the notes under this prefix on the relay, such as users/7/; the folder remembers it
        #[arg(long, value_name = "PREFIX", value_parser = crate::prefix::parse)]
        prefix: Option<String>,
        /// Exit once the folder, the notes and the relay are in sync
        #[arg(long)]
        once: bool,
        /// Confirm that most files of the folder or of a subfolder were deleted or emptied on purpose
        #[arg(long)]
        allow_mass_deletion: bool,
        /// Scan the folder regularly instead of relying on notifications, which network drives may not send
        #[arg(long)]
        poll: bool,
    },
    /// Delete the local copy of a note; relays and other devices keep theirs
    Forget {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// Delete even if changes have not been uploaded; they are lost
        #[arg(long)]
        unsynced: bool,
    },
    /// Bring back the content of a note that a relay has expired
    Recover {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
    },
    /// List the edits that a relay has refused, or retry or drop those of a note
    Refused(RefusedArgs),
    /// Upload and download changes until this device and the relay are in sync
    Sync {
        /// The documents [default: the notebook and everything in it]
        #[arg(value_parser = name)]
        names: Vec<NoteName>,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
        /// Durability level to wait for
        #[arg(long, value_name = "LEVEL", default_value = "relay")]
        wait: WaitLevel,
        /// Give up after this many seconds without progress
        #[arg(long, value_name = "SECONDS", default_value_t = 30)]
        timeout: u32,
    },
    /// Edit notes collaboratively in a full-screen terminal interface
    Tui {
        /// The note to open [default: the newest]
        #[arg(value_parser = name)]
        name: Option<NoteName>,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
        /// Display name shown to collaborators, remembered for later runs [default: a generated name]
        #[arg(long = "as", value_name = "YOU")]
        called: Option<String>,
    },
    /// Print a note's changes as they arrive, until interrupted
    Watch {
        /// The note
        #[arg(value_parser = name)]
        name: NoteName,
        /// Relay URL: ws://, wss:// or quic:// [default: the last relay used]
        #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
        relay: Option<String>,
    },
    /// Replay a recorded editing session into a note
    Replay {
        /// The recording, a gzipped JSON file
        trace: PathBuf,
        /// The note; created if it does not exist
        #[arg(value_parser = name)]
        name: NoteName,
        /// Send every edit to this relay as it is made
        #[arg(long, value_name = "URL")]
        relay: Option<String>,
        /// Edits per second, such as 20/s [default: as fast as possible]
        #[arg(long, value_name = "N/s")]
        rate: Option<Rate>,
        /// Edits per commit; concurrent recordings are always committed one by one
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        batch: u32,
    },
    /// Print a shell completion script
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the main man page, or write all man pages to a folder
    Man {
        /// The folder, such as ~/.local/share/man/man1
        #[arg(value_hint = ValueHint::DirPath)]
        dir: Option<PathBuf>,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct RefusedArgs {
    /// The note [default: all notes]
    #[arg(value_parser = name)]
    pub(crate) name: Option<NoteName>,
    /// Only the edit with this ID from the list
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// Make the edits again, oldest first
    #[arg(long, requires = "name", conflicts_with = "drop")]
    pub(crate) retry: bool,
    /// Delete the edits; they are lost
    #[arg(long, requires = "name")]
    pub(crate) drop: bool,
    /// Relay URL, for dropping edits that are still in their note [default: the last relay used]
    #[arg(long, value_name = "URL", env = "DRIFTWOOD_RELAY")]
    pub(crate) relay: Option<String>,
}

impl Command {
    /// The note names among the arguments.
    pub(crate) fn notes_mut(&mut self) -> &mut [NoteName] {
        match self {
            Self::New { name, .. }
            | Self::Edit { name, .. }
            | Self::Show { name, .. }
            | Self::Log { name, .. }
            | Self::Diff { name, .. }
            | Self::Restore { name, .. }
            | Self::Set { name, .. }
            | Self::Forget { name, .. }
            | Self::Recover { name }
            | Self::Rename { name, .. }
            | Self::Watch { name, .. }
            | Self::Replay { name, .. } => std::slice::from_mut(name),
            Self::Sync { names, .. } => names,
            Self::Tui { name, .. } | Self::Refused(RefusedArgs { name, .. }) => name.as_mut_slice(),
            _ => &mut [],
        }
    }

    /// The command's name.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::New { .. } => "new",
            Self::Edit { .. } => "edit",
            Self::Show { .. } => "show",
            Self::Log { .. } => "log",
            Self::Diff { .. } => "diff",
            Self::Restore { .. } => "restore",
            Self::List { .. } => "list",
            Self::Set { .. } => "set",
            Self::Forget { .. } => "forget",
            Self::Recover { .. } => "recover",
            Self::Refused(_) => "refused",
            Self::Sync { .. } => "sync",
            Self::Tui { .. } => "tui",
            Self::Watch { .. } => "watch",
            Self::Replay { .. } => "replay",
            Self::Search { .. } => "search",
            Self::Rename { .. } => "rename",
            Self::Import { .. } => "import",
            Self::Export { .. } => "export",
            Self::Mirror { .. } => "mirror",
            Self::Completions { .. } => "completions",
            Self::Man { .. } => "man",
        }
    }
}

fn name(text: &str) -> Result<NoteName, String> {
    if ["ws://", "wss://", "quic://"]
        .iter()
        .any(|scheme| text.starts_with(scheme))
    {
        return Err("this is a relay URL; pass it with --relay".into());
    }
    DocumentName::new(text)
        .map(NoteName::from)
        .map_err(|error| error.to_string())
}

/// The durability level that `sync` waits for.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum WaitLevel {
    /// On one relay
    Relay,
    /// On two relays
    Replicated,
}

impl From<WaitLevel> for Level {
    fn from(level: WaitLevel) -> Self {
        match level {
            WaitLevel::Relay => Self::Relay,
            WaitLevel::Replicated => Self::Replicated,
        }
    }
}

/// The lowest rate, which is one edit in about 12 days.
const RATE_MIN: f64 = 0.000_001;

/// Edits per second.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Rate(pub(crate) f64);

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_suffix("/s").unwrap_or(text);
        match number.trim().parse() {
            Ok(rate) if rate >= RATE_MIN && f64::is_finite(rate) => Ok(Self(rate)),
            Ok(rate) if rate < RATE_MIN => Err(format!(
                "the rate must be at least {RATE_MIN} edits per second, such as 20/s"
            )),
            _ => Err("expected edits per second, such as 20/s".into()),
        }
    }
}

/// The field that `set` changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SetKey {
    Title,
    Meta(String),
    TagAdd,
    TagRemove,
    TodoAdd,
    TodoDone(bool),
    TodoRemove,
    Likes,
    Listed,
}

impl SetKey {
    /// The name of the affected root container.
    pub(crate) fn part(&self) -> &'static str {
        match self {
            Self::Title | Self::Meta(_) => note::META,
            Self::TagAdd | Self::TagRemove => note::TAGS,
            Self::TodoAdd | Self::TodoDone(_) | Self::TodoRemove => note::TODOS,
            Self::Likes => note::LIKES,
            Self::Listed => "listed",
        }
    }
}

impl FromStr for SetKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "title" => Self::Title,
            "tag:add" => Self::TagAdd,
            "tag:remove" => Self::TagRemove,
            "todo:add" => Self::TodoAdd,
            "todo:done" => Self::TodoDone(true),
            "todo:open" => Self::TodoDone(false),
            "todo:remove" => Self::TodoRemove,
            "likes" => Self::Likes,
            "listed" => Self::Listed,
            _ => match text.strip_prefix("meta:") {
                Some("title") => Self::Title,
                Some(key) if !key.is_empty() => Self::Meta(key.to_owned()),
                _ => return Err("unknown key; see `driftwood set --help`".into()),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        use clap::CommandFactory as _;
        Args::command().debug_assert();
    }

    #[test]
    fn invalid_replay_rates_and_field_names_are_rejected() {
        assert_eq!("20/s".parse(), Ok(Rate(20.0)));
        assert_eq!("0.5".parse(), Ok(Rate(0.5)));
        for bad in ["", "0", "-1/s", "fast", "inf", "nan"] {
            assert!(bad.parse::<Rate>().is_err(), "{bad}");
        }
        assert_eq!("meta:colour".parse(), Ok(SetKey::Meta("colour".into())));
        assert!("meta:".parse::<SetKey>().is_err());
        assert!("tags".parse::<SetKey>().is_err());
    }
}
