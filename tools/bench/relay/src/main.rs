//! A load generator that compares Driftwood's relay with third-party sync servers and two baseline servers.
//!
//! The server runs on core 0 and this program on core 1, over loopback. Servers alternate within a round, and the
//! report shows medians. Each client uses its server's protocol and sends real changes. Each scenario (a *row*) checks
//! that its readers received every update, and verifies one reader's text.
//!
//! The rows of `--cluster` run several relays on PostgreSQL instead, and all their processes share all cores.

mod client;
mod contender;
mod cores;
mod dialect;
mod document;
mod marker;
mod raw;
mod report;
mod rows;
mod server;
mod session;
mod socket;
mod stack;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use contender::Contender;
use cores::Cores;
use report::Report;
use rows::{Load, Row, Traffic};
use session::Session;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Benchmarks Driftwood's relay against other sync servers
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench relay", max_term_width = 100)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Finish in under a minute: one round, smaller workloads, only Driftwood and the baseline servers
    #[arg(long)]
    quick: bool,
    /// Run tiny workloads, only to check that the benchmark works
    #[arg(long)]
    smoke: bool,
    /// How many times to measure each server in each scenario
    #[arg(long, value_name = "N", default_value_t = 3)]
    rounds: usize,
    /// A folder with recorded editing traces; without it, typing is generated
    #[arg(long, value_name = "DIR")]
    traces: Option<PathBuf>,
    /// Run only the scenarios whose name contains this text; may be repeated
    #[arg(long, value_name = "ROW")]
    only: Vec<String>,
    /// Measure only these servers (comma-separated)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    peers: Vec<String>,
    /// Run the cluster scenarios instead of the single-server scenarios
    #[arg(long, requires = "postgres")]
    cluster: bool,
    /// Messages per second in the cluster scenarios
    #[arg(long, value_name = "N", default_value = "2000")]
    rate: NonZeroUsize,
    /// Readers per document in the cluster scenarios
    #[arg(long, value_name = "N", default_value = "1")]
    readers: NonZeroUsize,
    /// The folder with PostgreSQL's executables, for the cluster scenarios
    #[arg(long, value_name = "DIR")]
    postgres: Option<PathBuf>,
    /// The Redis executable, for Hocuspocus in the cluster scenarios
    #[arg(long, value_name = "FILE")]
    redis: Option<PathBuf>,
    /// The executable of Driftwood's relay
    #[arg(
        long,
        value_name = "FILE",
        default_value = "target/release/driftwood-relay"
    )]
    relay: PathBuf,
    /// The y-sweet executable, if installed
    #[arg(
        long,
        value_name = "FILE",
        default_value = "target/y-sweet/bin/y-sweet"
    )]
    y_sweet: PathBuf,
    /// The folder for the servers' data and logs
    #[arg(long, value_name = "DIR", default_value = "target/bench-relay")]
    work: PathBuf,
    /// The file to write the results to
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Run a baseline server, which only forwards messages
    #[command(hide = true)]
    Serve {
        /// The address to listen on
        #[arg(long)]
        listen: String,
        /// Also append every message to this log file
        #[arg(long)]
        log: Option<PathBuf>,
    },
}

/// The paths of programs and working folders.
pub struct Site {
    pub relay: PathBuf,
    pub y_sweet: PathBuf,
    pub postgres: Option<PathBuf>,
    pub redis: Option<PathBuf>,
    pub npm: PathBuf,
    pub own: PathBuf,
    pub work: PathBuf,
}

impl Site {
    /// The folder of an installed npm package.
    pub fn npm(&self, name: &str) -> PathBuf {
        self.npm.join("node_modules").join(name)
    }
}

/// The sizes and durations of the scenarios.
pub struct Scale {
    pub fan_out: &'static [usize],
    pub seconds: usize,
    pub step_seconds: f64,
    pub documents: usize,
    pub idle: usize,
    pub idle_time: Duration,
    pub returning: usize,
    pub passing: usize,
    pub ingest_time: Duration,
    pub session: Session,
    pub cluster: Load,
}

/// A server that takes longer than this for one scenario counts as stalled.
const ROW_TIME_MAX: Duration = Duration::from_secs(180);

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(Command::Serve { listen, log }) = &args.command {
        return raw::serve(listen, log.as_deref());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    tokio::task::LocalSet::new().block_on(&runtime, run(&args))
}

async fn run(args: &Args) -> Result<()> {
    std::fs::create_dir_all(&args.work)?;
    let site = Site {
        relay: args.relay.clone(),
        y_sweet: args.y_sweet.clone(),
        postgres: args.postgres.clone(),
        redis: args.redis.clone(),
        npm: Path::new(env!("CARGO_MANIFEST_DIR")).to_owned(),
        own: std::env::current_exe()?,
        work: args.work.clone(),
    };
    let scale = scale(args)?;
    let contenders = contenders(args, &site)?;
    let rows = rows(args, &scale)?;
    let rounds = if args.quick || args.smoke {
        1
    } else {
        args.rounds
    };
    let mut report = Report::new(&contenders);
    let mut failures = Vec::new();
    for round in 0..rounds {
        for &row in &rows {
            for &contender in contenders.iter().filter(|one| row.takes(**one)) {
                if report.has_failed(row, contender) {
                    continue; // Do not repeat a failed measurement.
                }
                cores::pin(Cores::Generator)?;
                let measuring = row.measure(&site, contender, &scale);
                let measured = match tokio::time::timeout(ROW_TIME_MAX, measuring).await {
                    Ok(measured) => measured.map_err(|error| format!("{error:#}")),
                    Err(_elapsed) => Err("stalled: did not read what was sent".to_owned()),
                };
                let (row_name, name) = (row.name(), contender.name());
                match &measured {
                    Ok(_) => eprintln!("round {}: {row_name}, {name}", round + 1),
                    Err(why) => eprintln!("round {}: {row_name}, {name}: {why}", round + 1),
                }
                if let (Err(why), false) = (&measured, contender.is_peer()) {
                    // A failed cluster scenario does not abort the run, because a high `--rate` may overload only one
                    // cluster size.
                    ensure!(row.is_cluster(), "{row_name}, {name}: {why}");
                    failures.push(format!("{row_name}, {name}: {why}"));
                }
                report.add(row, contender, measured);
            }
        }
    }
    let text = report.markdown(&site, &scale, rounds);
    println!("{text}");
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    if let Some(file) = &args.results {
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

fn contenders(args: &Args, site: &Site) -> Result<Vec<Contender>> {
    let small = args.quick || args.smoke;
    let named = |one: &Contender| match &args.peers[..] {
        [] => !small || !one.is_peer(),
        names => names.iter().any(|name| name == one.name()),
    };
    let (here, missing): (Vec<_>, Vec<_>) = contender::ALL
        .into_iter()
        .filter(|one| !args.cluster || one.has_cluster_mode())
        .filter(named)
        .partition(|one| one.is_here(site));
    for one in missing {
        ensure!(one.is_peer(), "no {}", site.relay.display());
        eprintln!("without {}, which is not here", one.name());
    }
    ensure!(!here.is_empty(), "unknown server name");
    Ok(here)
}

fn rows(args: &Args, scale: &Scale) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    if args.cluster {
        let sizes = |traffic| [1, 2, 4].map(|relays| Row::Cluster(relays, traffic));
        rows.extend(sizes(Traffic::Changes));
        rows.extend([Traffic::LightLoad, Traffic::Compaction].map(|it| Row::Cluster(2, it)));
        rows.extend(sizes(Traffic::Presence));
    } else {
        rows.extend(scale.fan_out.iter().copied().map(Row::FanOut));
        rows.extend([
            Row::Burst,
            Row::Documents,
            Row::Idle,
            Row::Ingest,
            Row::Rejoin,
            Row::Slow,
        ]);
    }
    let wanted = |row: &Row| {
        args.only
            .iter()
            .any(|part| row.name().contains(part.as_str()))
    };
    rows.retain(|row| args.only.is_empty() || wanted(row));
    ensure!(!rows.is_empty(), "unknown scenario name");
    Ok(rows)
}

fn scale(args: &Args) -> Result<Scale> {
    let session = |most: Option<usize>| match &args.traces {
        Some(folder) if !args.smoke => Session::read(folder, most),
        _ => Ok(Session::made_up(most.unwrap_or(250_000))),
    };
    let cluster = |documents, seconds| Load {
        rate: args.rate.get(),
        documents,
        readers: args.readers.get(),
        seconds,
    };
    Ok(if args.smoke {
        Scale {
            fan_out: &[5],
            seconds: 1,
            step_seconds: 0.02,
            documents: 5,
            idle: 10,
            idle_time: Duration::from_millis(100),
            returning: 5,
            passing: 50,
            ingest_time: Duration::from_secs(20),
            session: session(Some(300))?,
            cluster: cluster(5, 1),
        }
    } else if args.quick {
        Scale {
            fan_out: &[10, 100, 500],
            seconds: 1,
            step_seconds: 0.2,
            documents: 500,
            idle: 200,
            idle_time: Duration::from_millis(300),
            returning: 50,
            passing: 2_000,
            ingest_time: Duration::from_secs(20),
            session: session(Some(20_000))?,
            cluster: cluster(500, 2),
        }
    } else {
        Scale {
            fan_out: &[10, 100, 500],
            seconds: 5,
            step_seconds: 1.0,
            documents: 500,
            idle: 1_000,
            idle_time: Duration::from_secs(2),
            returning: 200,
            passing: 10_000,
            ingest_time: Duration::from_secs(60),
            session: session(None)?,
            // Hocuspocus stores a busy document periodically. A run of 18 seconds plus the 2-second warm-up covers two such
            // periods.
            cluster: cluster(500, 18),
        }
    })
}
