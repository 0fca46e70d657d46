//! A temporary PostgreSQL server with default settings, and its write counters.

use super::service::Service;
use crate::Site;
use crate::server::free_port;
use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The user and group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// A running server. Dropping it ends the server and deletes its data.
pub struct Postgres {
    service: Service,
    bin: PathBuf,
    _data: tempfile::TempDir,
}

/// The database's cumulative write statistics.
#[derive(Clone, Copy)]
pub struct Writes {
    /// Rows inserted, updated or deleted.
    pub rows: f64,
    pub wal_bytes: f64,
}

impl Postgres {
    pub async fn start(site: &Site) -> Result<Self> {
        let bin = site.postgres.clone();
        let bin = bin.context("PostgreSQL is missing; pass --postgres DIR")?;
        let root = fs::metadata("/proc/self")?.uid() == 0;
        // As root, use `/var/tmp`: PostgreSQL then runs as `nobody`, who may have no access to the work folder, and the
        // default temporary folder may be in memory.
        let parent = if root {
            Path::new("/var/tmp")
        } else {
            &site.work
        };
        let data = tempfile::TempDir::with_prefix_in("driftwood-bench-", parent.canonicalize()?)?;
        if root {
            chown(data.path(), Some(NOBODY), Some(NOBODY))?;
        }
        let command = |program: &str| {
            let mut command = Command::new(bin.join(program));
            command.current_dir(data.path()).arg("-D").arg(data.path());
            if root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        output(command("initdb").args([
            "-U",
            "bench",
            "-A",
            "trust",
            "-E",
            "UTF8",
            "--no-locale",
        ]))?;

        let port = free_port()?;
        let mut server = command("postgres");
        server.args(["-h", "127.0.0.1", "-k", "", "-p", &port.to_string()]);
        // SIGQUIT skips the final checkpoint.
        let mut service = Service::spawn(site, "postgres", server, port, Signal::SIGQUIT)?;
        let answers = || query(&bin, port, "SELECT 1").is_ok();
        service.wait_until(answers).await?;
        Ok(Self {
            service,
            bin,
            _data: data,
        })
    }

    pub fn url(&self) -> String {
        url(self.service.port())
    }

    pub fn cpu(&self) -> Result<Duration> {
        self.service.cpu()
    }

    /// Reads the write counters. PostgreSQL adds a session's row counts up to ten seconds late, or when the session ends.
    pub fn writes(&self) -> Result<Writes> {
        let number = |sql| query(&self.bin, self.service.port(), sql);
        Ok(Writes {
            rows: number(
                "SELECT coalesce(sum(n_tup_ins + n_tup_upd + n_tup_del), 0) FROM pg_stat_user_tables",
            )?,
            wal_bytes: number("SELECT pg_current_wal_insert_lsn() - '0/0'")?,
        })
    }

    /// Waits until all other sessions have ended.
    pub async fn wait_until_unused(&mut self) -> Result<()> {
        let sessions = "SELECT count(*) FROM pg_stat_activity \
                        WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
        let (bin, port) = (&self.bin, self.service.port());
        let unused = || query(bin, port, sessions).is_ok_and(|count| count < 1.0);
        self.service.wait_until(unused).await
    }
}

fn url(port: u16) -> String {
    format!("postgres://bench@127.0.0.1:{port}/postgres?sslmode=disable")
}

/// Runs a query that returns one number.
fn query(bin: &Path, port: u16, sql: &str) -> Result<f64> {
    let text = output(Command::new(bin.join("psql")).args(["-XAtc", sql, &url(port)]))?;
    let number = text.trim().parse();
    number.with_context(|| format!("`{sql}` returned {text:?}"))
}

fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output();
    let output = output.with_context(|| format!("cannot start {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program}: {}", errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
