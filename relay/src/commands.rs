//! The subcommands of `driftwood-relay`.

mod database;
mod doctor;
mod expiry;
mod maintenance;
mod migrate;
mod purge;
mod restore;
mod token;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Subcommand;

pub use self::expiry::ExpiryCommand;
use crate::settings::{Config, Options};

/// A maintenance command.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an access token or a signing key
    Token(token::Args),
    /// List documents with their sizes, or show one in detail; the relay may be running
    Inspect {
        /// The document
        document: Option<String>,
    },
    /// Check settings, keys, data and connectivity, and suggest fixes
    Doctor,
    /// Write documents, attachments, replica owners, purges and revocations to a file; the relay may be running
    Backup {
        /// The backup file, which must not exist yet
        file: PathBuf,
    },
    /// Restore a backup into a new data folder or an empty database
    Restore {
        /// The backup
        file: PathBuf,
    },
    /// Permanently delete a document on all relays; repeat the command to see which have confirmed
    Purge(purge::Args),
    /// Copy a data folder or database into a new one; stop the relays first
    Migrate {
        /// The old folder, a postgres:// URL, or env:NAME for a URL in that variable
        #[arg(long, value_name = "FOLDER|URL")]
        from: PathBuf,
        /// The new folder, which gets the --store backend, or an empty database
        #[arg(long, value_name = "FOLDER|URL")]
        to: PathBuf,
    },
    /// Check every document and attachment in the data folder or a backup; the relay may be running
    Verify {
        /// The backup [default: the data folder]
        file: Option<PathBuf>,
    },
}

impl Command {
    /// Runs the command and writes its output to `out`. Returns `false` if it found a problem.
    ///
    /// # Errors
    /// If the command cannot run. The message is meant for the user.
    pub fn run(self, config: &Config, out: &mut dyn Write) -> anyhow::Result<bool> {
        self.run_with_options(config, &Options::default(), out)
    }

    /// [`run`](Self::run) with further settings.
    ///
    /// # Errors
    /// If the command cannot run. The message is meant for the user.
    pub fn run_with_options(
        self,
        config: &Config,
        options: &Options,
        out: &mut dyn Write,
    ) -> anyhow::Result<bool> {
        match self {
            Self::Token(args) => token::run(args, config, out).map(|()| true),
            Self::Inspect { document } => maintenance::inspect(config, options, document, out),
            Self::Doctor => doctor::run(config, options, out),
            Self::Backup { file } => maintenance::backup(config, options, &file, out),
            Self::Restore { file } => restore::run(config, options, &file, out),
            Self::Purge(args) => purge::run(args, config, options, out),
            Self::Migrate { from, to } => migrate::run(config, options, &from, &to, out),
            Self::Verify { file } => maintenance::verify(config, options, file.as_deref(), out),
        }
    }
}

/// Writes a line, ignoring a closed pipe.
fn print_line(out: &mut dyn Write, line: &str) -> anyhow::Result<()> {
    match writeln!(out, "{line}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
