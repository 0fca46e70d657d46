//! `driftwood`: edit and sync Driftwood documents from a terminal, offline first.
//!
//! Offline commands use a storage transaction of `driftwood-client`. Commands that reach a relay use its `Repo`.

mod access;
mod args;
mod batch;
mod commands;
mod describe;
mod diff;
mod drafts;
mod folder;
mod markdown;
mod merge;
mod mirror;
mod names;
mod note;
mod output;
mod prefix;
mod problem;
mod source;
mod text_edits;
mod trace;
mod tui;
mod typists;

use std::io::ErrorKind;
use std::process::ExitCode;

use clap::Parser as _;
use driftwood_client::Error;
use driftwood_crdt::EditError;
use driftwood_crdt::limits::Limit;

use crate::args::Args;

fn main() -> ExitCode {
    silence_index_panics();
    match commands::run(Args::parse()) {
        Ok(outcome) => outcome.into(),
        // The reader closed the pipe, as `head` does.
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let is_usage = matches!(error.downcast_ref(), Some(Error::Address(_)));
            let remedy = error.downcast_ref().map_or_default(problem::remedy);
            output::complain(format_args!("{error:#}{remedy}"));
            if error.downcast_ref().and_then(EditError::exceeded) == Some(Limit::Replicas) {
                output::complain(format_args!(
                    "to keep writing, copy the content to a new note"
                ));
            }
            if error.is::<commands::Unreachable>() {
                return commands::Outcome::NotConfirmed.into();
            }
            ExitCode::from(if is_usage { 2 } else { 1 })
        }
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

/// Suppresses the messages of sled's panics on a damaged index. The store catches those panics and rebuilds the index.
fn silence_index_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !panic
            .location()
            .is_some_and(|at| at.file().contains("sled-"))
        {
            report(panic);
        }
    }));
}
