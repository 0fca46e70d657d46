//! Runs a service that the relays depend on (PostgreSQL or Redis), and measures the CPU time of its process tree.

use crate::Site;
use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const WAIT_MAX: Duration = Duration::from_secs(30);
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// A running service. Dropping it ends the process.
pub struct Service {
    child: Child,
    port: u16,
    stop: Signal,
    log: PathBuf,
}

impl Service {
    pub fn spawn(
        site: &Site,
        name: &str,
        mut command: Command,
        port: u16,
        stop: Signal,
    ) -> Result<Self> {
        let log = site.work.join(format!("{name}.log"));
        let output = File::create(&log)?;
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        let child = command.spawn();
        Ok(Self {
            child: child.with_context(|| format!("cannot start {name}"))?,
            port,
            stop,
            log,
        })
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Polls `condition` while the service runs.
    pub async fn wait_until(&mut self, condition: impl Fn() -> bool) -> Result<()> {
        let begun = Instant::now();
        let log = self.log.display();
        while !condition() {
            ensure!(self.child.try_wait()?.is_none(), "exited; see {log}");
            ensure!(begun.elapsed() < WAIT_MAX, "timed out; see {log}");
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// The CPU time of the process and of its children, both running and ended.
    pub fn cpu(&self) -> Result<Duration> {
        let pid = self.child.id();
        let mut total = Stat::of(pid)
            .context("a service has exited")?
            .ended_children;
        for entry in fs::read_dir("/proc")? {
            let Ok(other) = entry?.file_name().to_string_lossy().parse::<u32>() else {
                continue;
            };
            if other == pid || Stat::of(other).is_some_and(|stat| stat.parent == pid) {
                let clock = clock_getcpuclockid(Pid::from_raw(other.cast_signed()));
                // This fails only for a child that ended during the scan.
                let time = clock.and_then(nix::time::ClockId::now);
                total += time.map_or(Duration::ZERO, Duration::from);
            }
        }
        Ok(total)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = kill(Pid::from_raw(self.child.id().cast_signed()), self.stop);
            let _ = self.child.wait();
        }
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Debug, PartialEq)]
struct Stat {
    parent: u32,
    ended_children: Duration,
}

impl Stat {
    fn of(pid: u32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(line: &str) -> Option<Self> {
        // Field 2 is the program's name in parentheses, and may contain any character. Fields are numbered as in proc(5).
        let (_, rest) = line.rsplit_once(')')?;
        let field = |number: usize| rest.split_whitespace().nth(number - 3)?.parse::<u32>().ok();
        Some(Self {
            parent: field(4)?,
            ended_children: TICK * (field(16)? + field(17)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_parses_with_special_characters_in_the_process_name() {
        let line = "9 (a) b) S 4 5 6 7 -1 9 10 11 12 13 14 15 160 17 20 0 1";
        let expected = Stat {
            parent: 4,
            ended_children: Duration::from_millis(1_770),
        };
        assert_eq!(Stat::parse(line), Some(expected));
    }
}
