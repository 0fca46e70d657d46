//! Runs a server under test as a child process.

use crate::Site;
use crate::contender::Contender;
use crate::cores::{Cores, pin};
use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The time limits for a server's start-up and shutdown.
const START_TIME_MAX: Duration = Duration::from_secs(20);
const END_TIME_MAX: Duration = Duration::from_secs(15);

/// A running server. Dropping it kills the process.
pub struct Server {
    child: Child,
    clock: ClockId,
    address: SocketAddr,
    contender: Contender,
    /// The server's data folder.
    folder: tempfile::TempDir,
}

impl Server {
    /// Starts a server with an empty data folder.
    pub async fn start(site: &Site, contender: Contender) -> Result<Self> {
        let folder = tempfile::tempdir_in(&site.work)?;
        Self::start_in(site, contender, folder).await
    }

    async fn start_in(
        site: &Site,
        contender: Contender,
        folder: tempfile::TempDir,
    ) -> Result<Self> {
        let port = free_port()?;
        let command = contender.command(site, port, folder.path());
        pin(Cores::Server)?;
        let child = spawn(site, command, contender.name());
        pin(Cores::Generator)?;
        Self::watch(child?, contender, port, folder).await
    }

    /// Runs `command`, which listens on `port`, on the cores of the calling thread. Its output goes to `{log}.log`.
    pub async fn start_unpinned(
        site: &Site,
        contender: Contender,
        command: Command,
        port: u16,
        log: &str,
    ) -> Result<Self> {
        let folder = tempfile::tempdir_in(&site.work)?;
        Self::watch(spawn(site, command, log)?, contender, port, folder).await
    }

    async fn watch(
        child: Child,
        contender: Contender,
        port: u16,
        folder: tempfile::TempDir,
    ) -> Result<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let clock = clock_getcpuclockid(Pid::from_raw(child.id().cast_signed()))?;
        let mut server = Self {
            child,
            clock,
            address,
            contender,
            folder,
        };
        server.wait_until_it_listens().await?;
        Ok(server)
    }

    async fn wait_until_it_listens(&mut self) -> Result<()> {
        let begun = Instant::now();
        while TcpStream::connect(self.address).is_err() {
            let ended = self.child.try_wait()?;
            ensure!(ended.is_none(), "{} ended at once", self.contender.name());
            let late = begun.elapsed() > START_TIME_MAX;
            ensure!(!late, "{} does not listen", self.contender.name());
            sleep(Duration::from_millis(5)).await;
        }
        // Wait for any start-up work that continues after the port opens.
        self.quiet().await;
        Ok(())
    }

    /// Stops the server gracefully and restarts it on the same data. Also returns the size of that data in bytes.
    pub async fn restart(mut self, site: &Site) -> Result<(Self, u64)> {
        self.end()?;
        let kept = folder_bytes(self.folder.path())?;
        let empty = tempfile::tempdir_in(&site.work)?;
        let folder = std::mem::replace(&mut self.folder, empty);
        let server = Self::start_in(site, self.contender, folder).await?;
        Ok((server, kept))
    }

    fn end(&mut self) -> Result<()> {
        let pid = Pid::from_raw(self.child.id().cast_signed());
        let _ = kill(pid, Signal::SIGTERM);
        let begun = Instant::now();
        while self.child.try_wait()?.is_none() {
            if begun.elapsed() > END_TIME_MAX {
                self.child.kill()?;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The server implementation.
    pub fn contender(&self) -> Contender {
        self.contender
    }

    /// The user and system CPU time that all threads of the server have used so far.
    pub fn cpu(&self) -> Duration {
        // Reading the clock fails once the process has exited.
        self.clock.now().map_or(Duration::ZERO, Duration::from)
    }

    /// The CPU time used since the reading `before`.
    pub fn cpu_since(&self, before: Duration) -> Duration {
        self.cpu().saturating_sub(before)
    }

    /// Waits until the server is idle, for at most two seconds.
    pub async fn quiet(&self) {
        let mut before = self.cpu();
        for _ in 0..20 {
            sleep(Duration::from_millis(100)).await;
            let now = self.cpu();
            if now.saturating_sub(before) < Duration::from_millis(2) {
                return;
            }
            before = now;
        }
    }

    /// Returns the current and the peak resident memory, in KiB.
    pub fn memory(&self) -> Result<(f64, f64)> {
        let file = format!("/proc/{}/status", self.child.id());
        let status = fs::read_to_string(file).context("the server is gone")?;
        let field = |name: &str| {
            let line = status.lines().find(|line| line.starts_with(name))?;
            line.split_whitespace().nth(1)?.parse().ok()
        };
        let now = field("VmRSS:").context("no VmRSS")?;
        let peak = field("VmHWM:").context("no VmHWM")?;
        Ok((now, peak))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A loopback port that is free now.
pub fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?.port())
}

fn spawn(site: &Site, mut command: Command, log: &str) -> Result<Child> {
    let output = File::create(site.work.join(format!("{log}.log")))?;
    command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output);
    let child = command.spawn();
    child.with_context(|| format!("cannot start {log}"))
}

fn folder_bytes(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    let mut open: Vec<PathBuf> = vec![folder.to_owned()];
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let data = entry.metadata()?;
            if data.is_dir() {
                open.push(entry.path());
            } else {
                bytes += data.len();
            }
        }
    }
    Ok(bytes)
}
