//! `cargo xtask cluster`: PostgreSQL, several relays, a load balancer and the demo page, all on loopback.

mod balancer;
mod database;

use crate::demo;
use crate::program::{self, LOOK_EVERY, Program, answers, free_port, must_be_free};
use crate::servers::POSTGRES;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use database::Database;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, thread};

/// The options of `cargo xtask cluster`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Port of the demo page
    #[arg(long, default_value_t = 4173)]
    port: u16,
    /// Port of the load balancer; the relays and the database use free ports
    #[arg(long, default_value_t = 4455)]
    relay_port: u16,
    /// Number of relays
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=8))]
    relays: u16,
    /// Use the relay and the page of an earlier build
    #[arg(long)]
    no_build: bool,
}

/// The processes that use the database. Dropping this ends them.
#[derive(Default)]
struct Frontend {
    relays: Vec<(u16, Program)>,
    page: Option<Program>,
}

impl Drop for Frontend {
    fn drop(&mut self) {
        let relays = self.relays.iter_mut().map(|(_, relay)| relay);
        relays.chain(&mut self.page).for_each(Program::end);
    }
}

/// Builds everything and runs the cluster until Ctrl-C. Then ends its processes and deletes the database.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    must_be_free(args.port, "the page", "--port")?;
    must_be_free(args.relay_port, "the load balancer", "--relay-port")?;
    let postgres = POSTGRES.ensure(workspace)?;
    if args.no_build {
        let page = workspace.path("web-demo/dist/index.html");
        for file in [workspace.bin("driftwood-relay"), page] {
            let shown = file.display();
            ensure!(file.is_file(), "{shown} is missing; run without --no-build");
        }
    } else {
        demo::build_all(workspace)?;
    }

    let stop = program::stop_on_ctrl_c()?;
    let mut database = Database::start(&postgres, &stop)?;
    let outcome = serve(workspace, args, &mut database, &stop);
    outcome.and(database.delete())
}

fn serve(
    workspace: &Workspace,
    args: &Args,
    database: &mut Database,
    stop: &AtomicBool,
) -> Result<()> {
    let stopped = || stop.load(Ordering::SeqCst);
    let mut frontend = Frontend::default();
    let page = frontend
        .page
        .insert(demo::start_page(workspace, args.port)?);
    for number in 1..=args.relays {
        if stopped() {
            return Ok(());
        }
        let port = free_port()?;
        let mut relay = Command::new(workspace.bin("driftwood-relay"));
        relay
            .args([
                "--store",
                "postgres",
                "--history",
                "*",
                "--listen",
                &format!("127.0.0.1:{port}"),
            ])
            .env("DRIFTWOOD_DATABASE_URL", database.url());
        if env::var_os("DRIFTWOOD_LOG").is_none() {
            relay.args(["--log", "warn"]);
        }
        let is_ready = move || answers(port, "/readyz");
        let relay = Program::start(format!("relay {number}"), relay, is_ready)?;
        frontend.relays.push((port, relay));
    }
    for (_, relay) in &mut frontend.relays {
        relay.wait_until_it_answers(stop)?;
    }
    page.wait_until_it_answers(stop)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.relay_port))
        .context("cannot bind the load balancer's port")?;
    let ports = frontend.relays.iter().map(|(port, _)| *port).collect();
    thread::spawn(move || balancer::serve(&listener, ports));

    if !stopped() {
        announce(args, &frontend.relays, database);
    }
    while !stopped() {
        page.must_run()?;
        database.must_run()?;
        frontend.relays.retain_mut(|(port, relay)| {
            let is_running = relay.must_run().is_ok();
            if !is_running {
                println!("The relay on port {port} has exited.");
            }
            is_running
        });
        ensure!(!frontend.relays.is_empty(), "all relays have exited");
        thread::sleep(LOOK_EVERY);
    }
    println!("Stopping …");
    Ok(())
}

fn announce(args: &Args, relays: &[(u16, Program)], database: &Database) {
    let (page, balancer) = (args.port, args.relay_port);
    println!("\n  The cluster is running. Open the demo in several browsers or profiles:\n");
    println!("    http://127.0.0.1:{page}/?relay=ws://127.0.0.1:{balancer}\n");
    for (number, (port, relay)) in (1..).zip(relays) {
        let process = relay.id();
        println!("  Relay {number}:  ws://127.0.0.1:{port} (process {process})");
    }
    println!("  Database: {}\n", database.url());
    println!("  Kill a relay to see its clients move to another one.");
    println!("  Press Ctrl-C to stop. The database is then deleted.\n");
}
