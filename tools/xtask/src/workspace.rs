//! Locates files in the repository and the target folder, and builds the commands that xtask runs.

use crate::process;
use anyhow::{Context, Result};
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

const INCREMENTAL: &str = "CARGO_INCREMENTAL";

/// The repository's root and Cargo's output folder for binaries.
#[derive(Clone)]
pub(crate) struct Workspace {
    root: PathBuf,
    bins: PathBuf,
}

impl Workspace {
    /// Finds the repository in which Cargo runs xtask, or else the one that it was built from. They differ in a copied checkout.
    pub(crate) fn locate() -> Result<Self> {
        let running = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
        let root = running
            .filter(|folder| folder.ends_with("xtask"))
            .unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into())
            .ancestors()
            .nth(2)
            .context("xtask is not inside a workspace")?
            .to_owned();
        let this = env::current_exe().context("cannot locate the xtask executable")?;
        let bins = this
            .parent()
            .context("the xtask executable has no parent folder")?
            .to_owned();
        Ok(Self { root, bins })
    }

    /// The top folder of the repository.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// A path inside the repository.
    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// The path of a workspace binary. It is next to xtask, which is built with the same profile.
    pub(crate) fn bin(&self, name: &str) -> PathBuf {
        self.bins
            .join(name)
            .with_extension(env::consts::EXE_EXTENSION)
    }

    /// Cargo's target folder.
    pub(crate) fn target(&self) -> PathBuf {
        self.bins.parent().unwrap_or(&self.bins).to_owned()
    }

    /// xtask's cache inside Cargo's target folder. It is safe to delete.
    pub(crate) fn cache(&self) -> PathBuf {
        self.bins.join("xtask-cache")
    }

    /// Returns a command that runs in the repository's root, with the workspace's and npm's tools first on PATH.
    pub(crate) fn command(&self, program: &str) -> Command {
        let path = self.search_path();
        // On Windows, `Command` by itself finds only `.exe` files.
        let resolved =
            cfg!(windows).then(|| process::find_in(&path, program, process::WINDOWS_SUFFIXES));
        let mut command = Command::new(resolved.flatten().unwrap_or_else(|| program.into()));
        command.current_dir(&self.root).env("PATH", path);
        // Incremental compilation would add a fifth to the first build.
        if env::var_os(INCREMENTAL).is_none() {
            command.env(INCREMENTAL, "0");
        }
        // `cargo run` sets these variables to describe xtask. Some build scripts watch them, so passing them on would cause rebuilds.
        for (name, _) in env::vars_os() {
            let name = name.to_string_lossy();
            if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
                command.env_remove(&*name);
            }
        }
        command
    }

    /// `cargo VERB --locked ARGS`.
    pub(crate) fn cargo(&self, verb: &str, args: &[&str]) -> Command {
        let mut command = self.command("cargo");
        command.arg(verb).arg("--locked").args(args);
        command
    }

    /// `npm ARGS`, without colours, because xtask parses the output.
    pub(crate) fn npm(&self, args: &[&str]) -> Command {
        let mut command = self.command("npm");
        command
            .args(args)
            .env("NO_COLOR", "1")
            .env_remove("FORCE_COLOR")
            .env("npm_config_update_notifier", "false");
        command
    }

    fn search_path(&self) -> OsString {
        let ours = [self.bins.clone(), self.path("node_modules/.bin")];
        let theirs = env::var_os("PATH").unwrap_or_default();
        let joined = env::join_paths(ours.into_iter().chain(env::split_paths(&theirs)));
        // Joining fails if a folder's name contains the PATH separator.
        joined.unwrap_or(theirs)
    }
}
