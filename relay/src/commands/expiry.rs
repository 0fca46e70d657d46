//! `driftwood-relay expiry`: pauses expiry, and stops it from waiting for a decommissioned peer.

use std::io::Write;

use anyhow::ensure;
use clap::Subcommand;

use super::database::OpenDatabase;
use super::print_line;
use crate::admin::drop_privileges::AsOwner;
use crate::builds::set_aside::Place;
use crate::expiry::controls::Controls;
use crate::settings::{Config, Options};

/// A command that controls expiry. See [`Args::take_expiry_command`](crate::config::Args::take_expiry_command).
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ExpiryCommand {
    /// Free no deleted document and no attachment until `resume`, also after a restart
    Pause,
    /// End a pause, which frees everything that `inspect` lists for the next run
    Resume,
    /// Stop waiting for a decommissioned relay that used to connect to this one
    Forget {
        /// The relay's ID, as `inspect` shows it
        relay: String,
    },
}

impl ExpiryCommand {
    /// Runs the command and writes its output to `out`.
    ///
    /// # Errors
    /// If the command cannot run. The message is meant for the user.
    pub fn run(
        self,
        config: &Config,
        options: &Options,
        out: &mut dyn Write,
    ) -> anyhow::Result<()> {
        if let Some(url) = &options.database_url {
            let open = OpenDatabase::existing(url, options)?;
            return self.apply(open.place(), out);
        }
        let data = &config.data;
        ensure!(
            data.exists() && driftwood_store::kind_of(data)?.is_some(),
            "there is no store in {}; check --data",
            data.display()
        );
        let _owner = AsOwner::of(data)?;
        self.apply(Place::Folder(data.clone()), out)
    }

    fn apply(self, place: Place, out: &mut dyn Write) -> anyhow::Result<()> {
        let controls = Controls::new(place);
        match self {
            Self::Pause => {
                controls.set_paused(true)?;
                print_line(
                    out,
                    "expiry is paused; a linked relay must be paused separately",
                )
            }
            Self::Resume => {
                controls.set_paused(false)?;
                print_line(out, "expiry continues")
            }
            Self::Forget { relay } => {
                let clock = controls.clock()?;
                ensure!(
                    clock.is_some_and(|it| it.callers.contains(&relay)),
                    "expiry does not know a relay `{}`; `inspect` shows the IDs that it waits for, and an address is a --peer",
                    relay.escape_debug()
                );
                controls.set_forgotten(&relay, true)?;
                print_line(
                    out,
                    &format!("relay {relay} is forgotten until it connects again"),
                )
            }
        }
    }
}
