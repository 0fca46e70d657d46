//! `driftwood completions` and `driftwood man`: help generated from the argument definitions.

use std::path::Path;

use anyhow::{Context as _, Result};
use clap::CommandFactory as _;

use super::Outcome;
use crate::args::Args;
use crate::folder::Folder;
use crate::output::stdout;

pub(super) fn completions(shell: clap_complete::Shell) -> Result<Outcome> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "driftwood", &mut script);
    stdout().text(&String::from_utf8(script)?)?;
    Ok(Outcome::Done)
}

pub(super) fn man(folder: Option<&Path>) -> Result<Outcome> {
    if let Some(folder) = folder {
        clap_mangen::generate_to(Args::command(), Folder::create(folder)?.root)
            .with_context(|| format!("cannot write to {}", folder.display()))?;
    } else {
        let mut page = Vec::new();
        clap_mangen::Man::new(Args::command()).render(&mut page)?;
        stdout().text(&String::from_utf8(page)?)?;
    }
    Ok(Outcome::Done)
}
