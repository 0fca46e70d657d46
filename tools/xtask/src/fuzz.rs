//! `cargo xtask fuzz`: fuzzes the decoders with libFuzzer.
//!
//! The targets are in the separate workspace `tests/fuzz/`. They build with stable Rust and without cargo-fuzz, because [`FLAGS`]
//! adds the coverage instrumentation.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail, ensure};
use std::fs;

/// The fuzz targets, one for each decoder.
const TARGETS: [&str; 9] = [
    "delta", "merge", "saved", "value", "version", "cursor", "journal", "message", "parts",
];

/// The instrumentation that libFuzzer needs: edge counters and comparison tracing. There is no address sanitizer, because
/// the decoders have no unsafe code.
const FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares -Cllvm-args=-simplifycfg-branch-fold-threshold=0 \
    -Ccodegen-units=1";

const SECONDS: u32 = 60;

/// The options of `cargo xtask fuzz`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seconds to run each target
    #[arg(long, default_value_t = SECONDS)]
    seconds: u32,
    /// Remove corpus inputs that add no coverage
    #[arg(long)]
    minimise: bool,
    /// Targets to run [default: all]
    targets: Vec<String>,
    /// Writes new inputs to xtask's cache instead of the committed corpus.
    #[arg(skip)]
    keep_corpus: bool,
}

/// Runs every target for the default time. Only a failing input changes the working tree.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let args = Args {
        seconds: SECONDS,
        minimise: false,
        targets: Vec::new(),
        keep_corpus: true,
    };
    run(workspace, &args)
}

/// Runs the targets in sequence. Fails if any of them finds a failing input.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    for target in &args.targets {
        let known = TARGETS.contains(&target.as_str());
        ensure!(
            known,
            "unknown target \"{target}\"; expected one of {}",
            TARGETS.join(", ")
        );
    }
    let chosen = TARGETS.into_iter();
    let chosen =
        chosen.filter(|name| args.targets.is_empty() || args.targets.iter().any(|t| t == name));
    let host = build(workspace)?;
    let mut found = Vec::new();
    for target in chosen {
        println!("\n== {target} ==");
        if !fuzz(workspace, &host, target, args)? {
            found.push(target);
        }
    }
    if !found.is_empty() {
        bail!(
            "{} failed; the input is in tests/fuzz/crashes, and `cargo test --test crashes` replays it",
            found.join(", ")
        );
    }
    Ok(())
}

/// Builds all targets and returns the host triple. An explicit `--target` keeps the flags away from build scripts.
fn build(workspace: &Workspace) -> Result<String> {
    let version =
        process::read(workspace.command("rustc").arg("-vV")).context("`rustc -vV` failed")?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    let host = host.context("cannot read the host target from rustc")?;
    let mut cargo = workspace.cargo(
        "build",
        &["--release", "--manifest-path", "tests/fuzz/Cargo.toml"],
    );
    cargo
        .args(["--target", host, "--target-dir", "target/fuzz"])
        .env("RUSTFLAGS", FLAGS);
    process::run(&mut cargo)?;
    Ok(host.to_owned())
}

/// Runs one target, and returns `true` if no input failed. New inputs join the corpus unless `args.keep_corpus` is set.
fn fuzz(workspace: &Workspace, host: &str, target: &str, args: &Args) -> Result<bool> {
    let corpus = workspace.path("tests/fuzz/corpus").join(target);
    let crashes = workspace.path("tests/fuzz/crashes").join(target);
    for folder in [&corpus, &crashes] {
        fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let program = workspace
        .path("target/fuzz")
        .join(host)
        .join("release")
        .join(target);
    let mut command = workspace.command(&program.to_string_lossy());
    if args.minimise {
        return minimise(command, &corpus).map(|()| true);
    }
    if args.keep_corpus {
        // libFuzzer reads every corpus folder, and writes only to the first.
        let scratch = workspace.cache().join("corpus").join(target);
        fs::create_dir_all(&scratch).context("cannot create xtask's cache folder")?;
        command.arg(scratch);
    }
    command
        .arg(&corpus)
        .arg(format!("-artifact_prefix={}/", crashes.display()))
        .arg(format!("-max_total_time={}", args.seconds))
        .args([
            "-max_len=65536",
            "-timeout=20",
            "-rss_limit_mb=2048",
            "-print_final_stats=1",
        ]);
    Ok(process::run(&mut command).is_ok())
}

/// Replaces the corpus with a minimal subset that has the same coverage.
fn minimise(mut command: std::process::Command, corpus: &std::path::Path) -> Result<()> {
    let smaller = corpus.with_extension("new");
    fs::create_dir_all(&smaller).context("cannot create the minimised corpus")?;
    process::run(
        command
            .args(["-set_cover_merge=1", "-max_len=65536"])
            .arg(&smaller)
            .arg(corpus),
    )?;
    fs::remove_dir_all(corpus).context("cannot remove the old corpus")?;
    fs::rename(&smaller, corpus).context("cannot replace the corpus")
}
