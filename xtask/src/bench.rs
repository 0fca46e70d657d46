//! `cargo xtask bench`: Driftwood beside its peers: the engine natively and in JavaScript, and the relay.
//!
//! What is measured stands in `bench/`, a workspace of its own: five other engines are compiled for it, which nobody
//! should wait for who only builds Driftwood.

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
    /// Compare the engine with diamond-types, cola, yrs, Loro, automerge and plain ropes
    Engine(engine::Args),
    /// Compare the npm package with Yjs, ywasm, Loro, automerge and json-joy, in Node and in headless Chromium
    Js(js::Args),
    /// Compare the relay under load with y-websocket, Hocuspocus, y-sweet and two baseline servers
    Relay(relay::Args),
    /// Compare the first sync of a workspace with Yjs, Hocuspocus and y-indexeddb, in headless Chromium
    Workspace,
}

/// Measures, prints tables, and writes `bench/RESULTS.md` when all was measured.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    match &args.what {
        What::Engine(args) => engine::run(workspace, args),
        What::Js(args) => js::run(workspace, args),
        What::Relay(args) => relay::run(workspace, args),
        What::Workspace => js::first_sync(workspace),
    }
}

/// Type-checks the benchmarks. At full scale, runs their tests and a small run of each instead.
pub(crate) fn smoke(workspace: &Workspace) -> Result<()> {
    if !system::is_full_scale() {
        let mut check = Profile::Smoke.cargo(workspace, "check");
        let packages = cfg!(target_os = "linux").then_some("--workspace");
        return process::run(check.args(packages));
    }
    engine::smoke(workspace)?;
    relay::smoke(workspace)
}

/// How a program of `bench/` is built.
#[derive(Clone, Copy)]
enum Profile {
    /// To be measured
    Release,
    /// To be seen to work: not optimised
    Smoke,
}

impl Profile {
    /// Its name, which is that of its folder too.
    fn name(self) -> &'static str {
        match self {
            Self::Release => "release",
            Self::Smoke => "smoke",
        }
    }

    /// `cargo VERB` for what is in `bench/`.
    fn cargo(self, workspace: &Workspace, verb: &str) -> Command {
        let mut cargo = workspace.cargo(verb, &["--profile", self.name()]);
        cargo.args(["--manifest-path", "bench/Cargo.toml"]);
        cargo.args(["--target-dir", TARGET]);
        cargo
    }

    /// A program that was built so.
    fn program(self, workspace: &Workspace, name: &str) -> Command {
        let program = workspace.path(TARGET).join(self.name()).join(name);
        let program = program.with_extension(std::env::consts::EXE_EXTENSION);
        workspace.command(&program.to_string_lossy())
    }
}

/// The folder with traces: the one that was named, or the one where they are when nobody says.
fn traces(workspace: &Workspace, named: Option<&PathBuf>) -> Option<PathBuf> {
    let found = || Some(workspace.path("../shared/traces")).filter(|folder| folder.is_dir());
    let folder = named.cloned().or_else(found)?;
    // Programs that run elsewhere are given it too.
    Some(folder.canonicalize().unwrap_or(folder))
}
