//! `cargo xtask bench relay`: builds the relay and `tools/bench/relay`, installs the other servers, and runs them side by side.

use super::{Profile, TARGET, results};
use crate::servers::{POSTGRES, REDIS};
use crate::workspace::Workspace;
use crate::{native, process};
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const PROGRAM: &str = "driftwood-bench-relay";
const PEERS: [&str; 3] = ["y-websocket", "hocuspocus", "y-sweet"];
const Y_SWEET: &str = "0.9.1";
/// The name prefix of the benchmark scenarios that run several relays on one database.
const CLUSTER: &str = "cluster";

/// The options of `cargo xtask bench relay`.
#[derive(clap::Args, Default)]
pub(crate) struct Args {
    /// Run one smaller round with the relay and the baseline servers (under a minute)
    #[arg(long)]
    quick: bool,
    /// Smoke test: a tiny load on the relay and the baseline servers
    #[arg(long)]
    smoke: bool,
    /// Number of rounds per server [default: 3]
    #[arg(long, value_name = "N")]
    rounds: Option<u32>,
    /// Folder of editing traces [default: ../shared/traces if present, otherwise synthetic typing]
    #[arg(long, value_name = "DIR")]
    traces: Option<PathBuf>,
    /// Filter by row name; repeatable. `cluster` selects the rows with several relays on one database
    #[arg(long, value_name = "ROW")]
    only: Vec<String>,
    /// Comma-separated servers to run: driftwood, raw-log, raw, y-websocket, hocuspocus, y-sweet
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    peers: Vec<String>,
    /// Messages per second in the cluster rows [default: 2000]
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// Readers per document in the cluster rows [default: 1]
    #[arg(long, value_name = "N")]
    readers: Option<u32>,
    /// Measure this relay binary instead of building one
    #[arg(long, value_name = "FILE")]
    relay: Option<PathBuf>,
}

/// A group of benchmark scenarios that has its own section in `tools/bench/RESULTS.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Suite {
    /// One server with its own storage.
    Single,
    /// Several relays on PostgreSQL.
    Cluster,
}

impl Args {
    fn is_short(&self) -> bool {
        self.quick || self.smoke
    }

    fn filters(&self, suite: Suite) -> impl Iterator<Item = &str> {
        let all = self.only.iter().map(String::as_str);
        all.filter(move |row| row.starts_with(CLUSTER) == (suite == Suite::Cluster))
    }

    /// Whether the options select `suite`. A quick or smoke run skips the cluster suite, which needs a database, unless
    /// `--only` names it.
    fn runs(&self, suite: Suite) -> bool {
        if !self.only.is_empty() {
            return self.filters(suite).next().is_some();
        }
        let has_servers = self.peers.is_empty()
            || (self.peers.iter()).any(|name| name == "driftwood" || name == "hocuspocus");
        suite == Suite::Single || (has_servers && !self.is_short())
    }

    /// Whether the suite's results go into `tools/bench/RESULTS.md`: only if all its scenarios run, with all servers and the
    /// standard load.
    fn records(&self, suite: Suite) -> bool {
        let standard = match suite {
            Suite::Single => self.only.is_empty(),
            Suite::Cluster => {
                let all = self.only.is_empty() || self.only.iter().any(|row| row == CLUSTER);
                all && self.rate.is_none() && self.readers.is_none()
            }
        };
        standard && self.peers.is_empty() && !self.is_short()
    }

    /// Whether the options select the third-party server `peer`.
    fn wants(&self, peer: &str) -> bool {
        let named = match &self.peers[..] {
            [] => !self.is_short(),
            names => names.iter().any(|name| name == peer),
        };
        named && (peer == "hocuspocus" || self.runs(Suite::Single))
    }
}

/// Builds the relay, installs the selected other servers, and runs the benchmark.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let peers: Vec<&str> = PEERS.into_iter().filter(|peer| args.wants(peer)).collect();
    let profile = if args.smoke {
        Profile::Smoke
    } else {
        Profile::Release
    };
    let relay = relay_binary(workspace, args)?;
    build(workspace, profile, !peers.is_empty())?;
    install(workspace, &peers, !args.runs(Suite::Single))?;

    for suite in [Suite::Single, Suite::Cluster] {
        if args.runs(suite) {
            let mut bench = profile.program(workspace, PROGRAM);
            bench.arg("--relay").arg(&relay);
            measure(workspace, args, suite, bench)?;
        }
    }
    Ok(())
}

fn measure(workspace: &Workspace, args: &Args, suite: Suite, mut bench: Command) -> Result<()> {
    let results = match suite {
        Suite::Single => {
            bench
                .arg("--y-sweet")
                .arg(workspace.path("target/y-sweet/bin/y-sweet"));
            if let Some(traces) = super::traces(workspace, args.traces.as_ref()) {
                bench.arg("--traces").arg(traces);
            }
            "relay.md"
        }
        Suite::Cluster => {
            bench.args(["--cluster", "--postgres"]);
            bench.arg(POSTGRES.ensure(workspace)?);
            if args.wants("hocuspocus") {
                bench.arg("--redis").arg(REDIS.ensure(workspace)?);
            }
            "relay-cluster.md"
        }
    };
    bench
        .arg("--work")
        .arg(workspace.path("target/bench-relay"));
    for (flag, given) in [("--quick", args.quick), ("--smoke", args.smoke)] {
        if given {
            bench.arg(flag);
        }
    }
    for row in args.filters(suite) {
        bench.args(["--only", row]);
    }
    let numbers = [
        ("--rounds", args.rounds),
        ("--rate", args.rate),
        ("--readers", args.readers),
    ];
    for (flag, number) in numbers {
        if let Some(number) = number {
            bench.args([flag, &number.to_string()]);
        }
    }
    if !args.peers.is_empty() {
        bench.args(["--peers", &args.peers.join(",")]);
    }
    if !args.records(suite) {
        return process::run(&mut bench);
    }
    let results = workspace.path(TARGET).join(results);
    process::run(bench.arg("--results").arg(&results))?;
    let part = fs::read_to_string(&results);
    let part = part.with_context(|| format!("cannot read {}", results.display()))?;
    results::keep(workspace, &part)
}

/// Runs the load generator's unit tests, then the benchmark with a tiny load. Timings cannot fail it.
pub(crate) fn smoke(workspace: &Workspace) -> Result<()> {
    // The generator needs Linux to pin processes to cores and to read their CPU time.
    if !cfg!(target_os = "linux") {
        return Ok(());
    }
    process::run(
        Profile::Smoke
            .cargo(workspace, "test")
            .args(["-p", PROGRAM]),
    )?;
    run(
        workspace,
        &Args {
            smoke: true,
            ..Args::default()
        },
    )
}

/// Runs each multi-relay benchmark scenario with a tiny load.
pub(crate) fn cluster_smoke(workspace: &Workspace) -> Result<()> {
    if !cfg!(target_os = "linux") {
        println!("Skipped: the load generator needs Linux");
        return Ok(());
    }
    let args = Args {
        smoke: true,
        only: vec![CLUSTER.to_owned()],
        ..Args::default()
    };
    run(workspace, &args)
}

fn relay_binary(workspace: &Workspace, args: &Args) -> Result<PathBuf> {
    if let Some(file) = &args.relay {
        let found = file.canonicalize();
        return found.with_context(|| format!("cannot find --relay {}", file.display()));
    }
    if args.smoke {
        native::binaries(workspace)?;
        return Ok(workspace.path("target/debug/driftwood-relay"));
    }
    process::run(&mut workspace.cargo("build", &["-p", "driftwood-relay", "--release"]))?;
    Ok(workspace.path("target/release/driftwood-relay"))
}

fn build(workspace: &Workspace, profile: Profile, peers: bool) -> Result<()> {
    println!("Build: the load generator");
    let mut generator = profile.cargo(workspace, "build");
    generator.args(["-p", PROGRAM]);
    if peers {
        generator.args(["--features", "driftwood-bench-relay/peers"]);
    }
    process::run(&mut generator).context("cannot build the load generator")
}

fn install(workspace: &Workspace, peers: &[&str], only_clusters: bool) -> Result<()> {
    if peers.iter().any(|peer| *peer != "y-sweet") && !is_installed(workspace, only_clusters) {
        println!("Install: y-websocket and Hocuspocus (minutes: their databases may be compiled)");
        let install = [
            "ci",
            "--prefix",
            "tools/bench/relay",
            "--no-audit",
            "--no-fund",
        ];
        let mut npm = workspace.npm(&install);
        // The cluster benchmarks use none of the native modules that npm's install scripts compile.
        npm.args(only_clusters.then_some("--ignore-scripts"));
        process::run(&mut npm).context("cannot install the other servers")?;
    }
    if peers.contains(&"y-sweet") && !workspace.path("target/y-sweet/bin/y-sweet").is_file() {
        println!("Install: y-sweet (several minutes)");
        let version = ["y-sweet", "--version", Y_SWEET, "--locked"];
        let mut cargo = workspace.cargo("install", &version);
        cargo.args([
            "--root",
            "target/y-sweet",
            "--target-dir",
            "target/y-sweet-build",
        ]);
        if let Err(error) = process::run(&mut cargo) {
            println!("Skipping y-sweet, which failed to build: {error:#}");
        }
    }
    Ok(())
}

fn is_installed(workspace: &Workspace, only_clusters: bool) -> bool {
    let modules = workspace.path("tools/bench/relay/node_modules");
    let sqlite = modules.join("better-sqlite3/build/Release/better_sqlite3.node");
    let packages = ["@y/websocket-server", "@hocuspocus/extension-redis", "pg"];
    (only_clusters || sqlite.is_file()) && packages.iter().all(|name| modules.join(name).is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args as _, FromArgMatches as _};

    /// The suites that these options run, and whether each one is recorded.
    fn plan(options: &[&str]) -> Vec<(Suite, bool)> {
        let command = Args::augment_args(clap::Command::new("relay").no_binary_name(true));
        let args = Args::from_arg_matches(&command.get_matches_from(options)).unwrap();
        let suites = [Suite::Single, Suite::Cluster].into_iter();
        let run = suites.filter(|suite| args.runs(*suite));
        run.map(|suite| (suite, args.records(suite))).collect()
    }

    #[test]
    fn results_are_recorded_only_for_complete_runs_with_standard_load() {
        use Suite::{Cluster, Single};
        assert_eq!(plan(&[]), [(Single, true), (Cluster, true)]);
        assert_eq!(plan(&["--only", "cluster"]), [(Cluster, true)]);
        assert_eq!(plan(&["--only", "cluster: changes"]), [(Cluster, false)]);
        assert_eq!(plan(&["--rate", "9"]), [(Single, true), (Cluster, false)]);
        assert_eq!(plan(&["--only", "idle"]), [(Single, false)]);
        assert_eq!(plan(&["--peers", "raw"]), [(Single, false)]);
        assert_eq!(plan(&["--smoke"]), [(Single, false)]);
        assert_eq!(plan(&["--smoke", "--only", "cluster"]), [(Cluster, false)]);
    }
}
