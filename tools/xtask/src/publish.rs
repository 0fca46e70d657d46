//! `cargo xtask publish`: uploads a release to npm and crates.io.
//!
//! A published version cannot be replaced, so each command checks what it can before its first upload. It skips the packages
//! that are already published, so running it again resumes an interrupted release.

mod crates;
mod npm;

use crate::dist::{self, VERSION};
use crate::owner::Owner;
use crate::workspace::Workspace;
use anyhow::{Result, ensure};
use std::env;
use std::path::PathBuf;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Check that the owner's names are set and, on GitHub, that they and the tag match the release; upload nothing
    Check,
    /// Publish the npm tarballs that `cargo xtask dist` has packed for all platforms
    Npm(npm::Args),
    /// Publish the crates to crates.io, and wait whenever it limits the rate
    Crates,
    /// Pack npm tarballs from the debug build, under throwaway names, for the test step `rehearsal`
    #[command(hide = true)]
    PackRehearsal {
        repository: String,
        npm_scope: String,
        out: PathBuf,
    },
}

pub(crate) fn run(workspace: &Workspace, command: Command) -> Result<()> {
    match command {
        Command::Check => check(workspace),
        Command::Npm(args) => npm::run(workspace, &args),
        Command::Crates => check(workspace).and_then(|()| crates::run(workspace)),
        Command::PackRehearsal {
            repository,
            npm_scope,
            out,
        } => {
            let owner = Owner {
                repository: Some(repository),
                npm_scope: Some(npm_scope),
            };
            dist::for_rehearsal(workspace, &owner, &std::path::absolute(out)?)
        }
    }
}

fn check(workspace: &Workspace) -> Result<()> {
    let owner = Owner::read(workspace)?;
    let repository = owner.require()?;
    check_workflow(repository, |name| env::var(name).ok())?;
    println!("Version {VERSION} of {repository} can be published");
    Ok(())
}

/// Compares the release with the GitHub workflow that is running, if there is one.
fn check_workflow(repository: &str, variable: impl Fn(&str) -> Option<String>) -> Result<()> {
    if let Some((server, name)) = variable("GITHUB_SERVER_URL").zip(variable("GITHUB_REPOSITORY")) {
        ensure!(
            repository == format!("{server}/{name}"),
            "Cargo.toml names the repository {repository}, but this workflow runs in {server}/{name}. \
             npm accepts provenance only if they are equal, including their case"
        );
    }
    if let Some(tag) = variable("GITHUB_REF")
        .as_deref()
        .and_then(|name| name.strip_prefix("refs/tags/"))
    {
        ensure!(
            tag == format!("v{VERSION}"),
            "the tag {tag} does not match the version in Cargo.toml; expected v{VERSION}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workflow_of_another_repository_or_version_is_refused() {
        let passes = |name: &str, tag: &str| {
            let variable = |key: &str| match key {
                "GITHUB_SERVER_URL" => Some("https://127.0.0.1".to_owned()),
                "GITHUB_REPOSITORY" => Some(name.to_owned()),
                _ => Some(format!("refs/tags/v{tag}")),
            };
            check_workflow("https://127.0.0.1/x", variable).is_ok()
        };
        assert!(passes("x", VERSION));
        assert!(!passes("X", VERSION));
        assert!(!passes("x", "0.0.0"));
        assert!(check_workflow("https://127.0.0.1/x", |_| None).is_ok());
    }
}
