//! `cargo xtask …`: sets up, builds, runs and tests Driftwood.
//!
//! The README and CI use these same commands. They require only Rust and Node, and install other tools from package registries.

mod bench;
mod browser;
mod build;
mod cluster;
mod crash;
mod cycles;
mod demo;
mod deny;
mod dist;
mod docs;
mod fuzz;
mod hygiene;
mod layers;
mod mutants;
mod native;
mod normalise;
mod order;
mod owner;
mod process;
mod program;
mod publish;
mod rustflags;
mod schedules;
mod servers;
mod setup;
mod shard;
mod simulation;
mod size;
mod system;
mod tally;
mod test;
mod versions;
mod wasm;
mod workspace;

use clap::{Parser, Subcommand};
use std::process::ExitCode;
use workspace::Workspace;

#[derive(Parser)]
#[command(
    name = "cargo xtask",
    bin_name = "cargo xtask",
    version,
    about,
    max_term_width = 100
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install the wasm target, the wasm tools and the npm dependencies
    Setup,
    /// Build the npm package and the demo page, and report the package size
    Build(build::Args),
    /// Build everything, start a relay, serve the page and print its address
    Demo(demo::Args),
    /// Start a database, three relays, a load balancer and the demo page on loopback
    Cluster(cluster::Args),
    /// Build the manual and the API reference into target/site
    Docs(docs::Args),
    /// Build the release artifacts into target/dist: npm tarballs, archives, crates and checksums
    Dist(dist::Args),
    /// Upload a release to npm or crates.io, or check that it can be uploaded
    #[command(subcommand)]
    Publish(publish::Command),
    /// Run the Rust tests, the package's tests and a few browser tests; --gate and --full run more
    Test(test::Args),
    /// The same as `test --gate`; `.ci/run` also runs Clippy
    Ci(test::Args),
    /// Fuzz the decoders and save failing inputs
    Fuzz(fuzz::Args),
    /// Test the engine with random edit and sync schedules from fresh seeds
    Soak(schedules::Args),
    /// Repeatedly kill a relay under load and check that no acknowledged write is lost
    Crash(crash::Args),
    /// Inject deliberate bugs, and check that the tests detect each one
    Mutants(mutants::Args),
    /// Benchmark Driftwood against other engines and servers
    Bench(bench::Args),
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        // Print only the error chain: a backtrace into xtask would not help the user.
        Err(error) => {
            eprintln!("Error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    let workspace = Workspace::locate()?;
    match command {
        Command::Setup => setup::run(&workspace),
        Command::Build(args) => build::run(&workspace, &args),
        Command::Demo(args) => demo::run(&workspace, &args),
        Command::Cluster(args) => cluster::run(&workspace, &args),
        Command::Docs(args) => docs::run(&workspace, &args),
        Command::Dist(args) => dist::run(&workspace, &args),
        Command::Publish(command) => publish::run(&workspace, command),
        Command::Test(args) => test::run(&workspace, &args),
        Command::Ci(mut args) => {
            args.gate = true;
            test::run(&workspace, &args)
        }
        Command::Fuzz(args) => fuzz::run(&workspace, &args),
        Command::Soak(args) => schedules::soak(&workspace, &args),
        Command::Crash(args) => crash::run(&workspace, &args),
        Command::Mutants(args) => mutants::run(&workspace, &args),
        Command::Bench(args) => bench::run(&workspace, &args),
    }
}
