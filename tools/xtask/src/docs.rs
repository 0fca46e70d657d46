//! `cargo xtask docs`: builds the manual and the TypeScript API reference as a static site.

use crate::workspace::Workspace;
use crate::{process, setup};
use anyhow::Result;

/// The options of `cargo xtask docs`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Serve the site after building it
    #[arg(long)]
    serve: bool,
}

pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    setup::npm_packages(workspace, workspace.root())?;
    site(workspace)?;
    println!("The site is in {}", workspace.path("target/site").display());
    if args.serve {
        script(workspace, "preview")?;
    }
    Ok(())
}

/// Checks the links and the code samples. The npm package must have been built.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    script(workspace, "check")
}

pub(crate) fn site(workspace: &Workspace) -> Result<()> {
    script(workspace, "build")
}

fn script(workspace: &Workspace, name: &str) -> Result<()> {
    let folder = workspace.path("docs");
    setup::npm_packages(workspace, &folder)?;
    process::run(workspace.npm(&["run", name]).current_dir(folder))
}
