//! `cargo xtask demo`: builds and serves the demo page and a relay.

use crate::program::{self, LOOK_EVERY, Program, answers, must_be_free};
use crate::workspace::Workspace;
use crate::{build, process, setup};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// The options of `cargo xtask demo`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Port of the demo page
    #[arg(long, default_value_t = 4173)]
    port: u16,
    /// Port of the relay; a second relay uses the next port
    #[arg(long, default_value_t = 4455)]
    relay_port: u16,
    /// Data folder of the relay; a second relay appends "-2"
    #[arg(long, value_name = "DIR", default_value = "driftwood-data")]
    data: PathBuf,
    /// Number of relays; two relays replicate to each other
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=2))]
    relays: u16,
}

/// Builds everything, serves it until Ctrl-C, and then stops the child processes.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let second_port = args
        .relay_port
        .checked_add(1)
        .context("--relay-port must be below 65535")?;
    let relay_ports = &[args.relay_port, second_port][..usize::from(args.relays)];
    // Check the ports first, because the build takes minutes.
    must_be_free(args.port, "the page", "--port")?;
    for &port in relay_ports {
        must_be_free(port, "a relay", "--relay-port")?;
    }

    build_all(workspace)?;
    let stop = program::stop_on_ctrl_c()?;

    let mut programs = Vec::new();
    let outcome = serve(workspace, args, relay_ports, &mut programs, &stop);
    println!("Stopping …");
    for program in &mut programs {
        program.end();
    }
    outcome
}

fn serve(
    workspace: &Workspace,
    args: &Args,
    relay_ports: &[u16],
    programs: &mut Vec<Program>,
    stop: &AtomicBool,
) -> Result<()> {
    for (index, &port) in relay_ports.iter().enumerate() {
        let data = data_folder(&args.data, index);
        let mut relay = Command::new(workspace.bin("driftwood-relay"));
        relay
            .arg("--listen")
            .arg(format!("127.0.0.1:{port}"))
            .arg("--data")
            .arg(&data)
            .args(["--history", "*"]);
        if index > 0 {
            let first = relay_address(relay_ports[0]);
            relay.args(["--peer", &first, "--history-at", &first]);
        }
        let name = format!(
            "the relay at {} (documents in {})",
            relay_address(port),
            data.display()
        );
        programs.push(Program::start(name, relay, move || {
            answers(port, "/healthz")
        })?);
    }
    programs.push(start_page(workspace, args.port)?);

    for program in programs.iter_mut() {
        program.wait_until_it_answers(stop)?;
    }
    if stop.load(Ordering::SeqCst) {
        return Ok(());
    }
    announce(args.port, relay_ports);
    while !stop.load(Ordering::SeqCst) {
        programs.iter_mut().try_for_each(Program::must_run)?;
        thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

fn announce(port: u16, relay_ports: &[u16]) {
    println!();
    println!("  Driftwood is running. Open it in several tabs:");
    println!();
    for &relay in relay_ports {
        println!(
            "    http://127.0.0.1:{port}/?relay={}",
            relay_address(relay)
        );
    }
    println!();
    println!("  Press Ctrl-C to stop. Your documents are kept.");
    println!();
}

fn relay_address(port: u16) -> String {
    format!("ws://127.0.0.1:{port}")
}

fn data_folder(first: &Path, index: usize) -> PathBuf {
    if index == 0 {
        return first.to_owned();
    }
    let mut name = first.as_os_str().to_owned();
    name.push(format!("-{}", index + 1));
    PathBuf::from(name)
}

/// Builds the npm package, the demo page and the relay.
pub(crate) fn build_all(workspace: &Workspace) -> Result<()> {
    setup::run(workspace)?;
    let relay = || {
        println!("Build: the relay (the first time, 1 to 3 minutes)");
        let mut cargo = workspace.cargo("build", &["--package", "driftwood-relay"]);
        // Hide Cargo's progress bar, because the build of the module draws its own.
        process::run(cargo.env("CARGO_TERM_PROGRESS_WHEN", "never"))
    };
    let page = || build::quick_package(workspace).and_then(|()| build::page(workspace));
    // Much of the module's build uses one core.
    process::together(relay, page)
}

/// Serves the built demo page on a loopback port.
pub(crate) fn start_page(workspace: &Workspace, port: u16) -> Result<Program> {
    let mut page = workspace.command("vite");
    page.current_dir(workspace.path("web-demo"))
        .args(["preview", "--host", "127.0.0.1", "--strictPort"])
        .args(["--logLevel", "warn", "--port", &port.to_string()]);
    Program::start("the page".to_owned(), page, move || answers(port, "/"))
}
