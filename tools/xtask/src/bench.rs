//! `cargo xtask bench`: compares the Rust engine, the npm package and the relay with other libraries and servers.
//!
//! The benchmarks are in `tools/bench/`. It is a separate workspace, so that building Driftwood does not compile the other engines.

mod engine;
pub(crate) mod js;
pub(crate) mod relay;
mod results;

use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::Result;
use clap::Subcommand;
use std::path::PathBuf;
use std::process::Command;

const TARGET: &str = "target/bench";

/// The options of `cargo xtask bench`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Compare whole apps with storage and a server with Yjs and Automerge, in headless Chromium
    Apps(js::AppsArgs),
    /// Compare the engine with diamond-types, cola, yrs, Loro, automerge and plain ropes
    Engine(engine::Args),
    /// Compare the npm package with Yjs, ywasm, Loro, automerge and json-joy, in Node and in headless Chromium
    Js(js::Args),
    /// Compare the relay under load with y-websocket, Hocuspocus, y-sweet and two baseline servers
    Relay(relay::Args),
    /// Compare the first sync of a workspace with Yjs, Hocuspocus and y-indexeddb, in headless Chromium
    Workspace,
    /// List 50,000 issues and keep 500 of them on a new device, in headless Chromium
    PartialSync,
    /// Compare boards of 500 to 50,000 shapes with Yjs and Loro, in Node
    Canvas,
    /// Mirror a folder of 10,000 notes and 500 pictures between two command-line clients; needs Linux
    Mirror,
    /// Compare version history with Loro and Automerge, and measure its cost to the relay; needs Linux
    History,
    /// Compare keystrokes and the first sync of 1,000 notes with and without encryption, in headless Chromium
    Encryption,
}

/// Runs a benchmark and prints its tables. A complete run also updates `tools/bench/RESULTS.md`.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    match &args.what {
        What::Apps(args) => js::apps(workspace, args),
        What::Engine(args) => engine::run(workspace, args),
        What::Js(args) => js::run(workspace, args),
        What::Relay(args) => relay::run(workspace, args),
        What::Workspace => js::first_sync(workspace),
        What::PartialSync => js::partial_sync(workspace),
        What::Canvas => js::canvas(workspace),
        What::Mirror => js::mirror(workspace),
        What::History => js::history(workspace),
        What::Encryption => js::encryption(workspace),
    }
}

/// Type-checks the benchmarks. With `DRIFTWOOD_FULL_SCALE=1`, runs their tests and a short run of each benchmark instead.
pub(crate) fn smoke(workspace: &Workspace) -> Result<()> {
    if !system::is_full_scale() {
        let mut check = Profile::Smoke.cargo(workspace, "check");
        let packages = cfg!(target_os = "linux").then_some("--workspace");
        return process::run(check.args(packages));
    }
    engine::smoke(workspace)?;
    relay::smoke(workspace)
}

/// The Cargo profile for a program of `tools/bench/`.
#[derive(Clone, Copy)]
enum Profile {
    /// Optimised, for measurements.
    Release,
    /// Unoptimised, for smoke tests.
    Smoke,
}

impl Profile {
    /// The profile's name, which also names its output folder.
    fn name(self) -> &'static str {
        match self {
            Self::Release => "release",
            Self::Smoke => "smoke",
        }
    }

    /// Returns `cargo VERB` for the `tools/bench/` workspace.
    fn cargo(self, workspace: &Workspace, verb: &str) -> Command {
        let mut cargo = workspace.cargo(verb, &["--profile", self.name()]);
        cargo.args(["--manifest-path", "tools/bench/Cargo.toml"]);
        cargo.args(["--target-dir", TARGET]);
        cargo
    }

    /// Returns the command for a program built with this profile.
    fn program(self, workspace: &Workspace, name: &str) -> Command {
        let program = workspace.path(TARGET).join(self.name()).join(name);
        let program = program.with_extension(std::env::consts::EXE_EXTENSION);
        workspace.command(&program.to_string_lossy())
    }
}

/// Returns the folder of editing traces: `named`, or the default folder if it exists.
fn traces(workspace: &Workspace, named: Option<&PathBuf>) -> Option<PathBuf> {
    let found = || Some(workspace.path("../shared/traces")).filter(|folder| folder.is_dir());
    let folder = named.cloned().or_else(found)?;
    // The path must be absolute, because some programs run in another working directory.
    Some(folder.canonicalize().unwrap_or(folder))
}
