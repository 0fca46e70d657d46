//! The long-running child processes of `cargo xtask demo` and `cargo xtask cluster`.

use anyhow::{Context, Result, bail, ensure};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// How long a program may take to become ready.
const START_LIMIT: Duration = Duration::from_secs(30);
/// How long a program may take to exit after SIGTERM. The relay flushes its pending writes first.
const STOP_LIMIT: Duration = Duration::from_secs(10);
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Returns a flag that Ctrl-C, SIGTERM and SIGHUP set instead of ending xtask.
pub(crate) fn stop_on_ctrl_c() -> Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&stop);
    ctrlc::set_handler(move || seen.store(true, Ordering::SeqCst))
        .context("cannot install the Ctrl-C handler")?;
    Ok(stop)
}

/// A loopback port that is free now.
pub(crate) fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no free port")?;
    Ok(listener.local_addr()?.port())
}

pub(crate) fn must_be_free(port: u16, whose: &str, option: &str) -> Result<()> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map(drop)
        .with_context(|| {
            format!("cannot bind port {port} for {whose}; choose another with {option}")
        })
}

/// A running child process.
pub(crate) struct Program {
    name: String,
    is_ready: Box<dyn Fn() -> bool>,
    child: Child,
}

impl Program {
    pub(crate) fn start(
        name: String,
        mut command: Command,
        is_ready: impl Fn() -> bool + 'static,
    ) -> Result<Self> {
        println!("Starting {name}");
        keep_from_ctrl_c(&mut command);
        let child = command
            .stdin(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        Ok(Self {
            name,
            is_ready: Box::new(is_ready),
            child,
        })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn must_run(&mut self) -> Result<()> {
        if let Some(status) = self.child.try_wait()? {
            bail!(
                "{} exited unexpectedly ({status}); see its output above",
                self.name
            );
        }
        Ok(())
    }

    pub(crate) fn wait_until_it_answers(&mut self, stop: &AtomicBool) -> Result<()> {
        let started = Instant::now();
        while !stop.load(Ordering::SeqCst) && !(self.is_ready)() {
            self.must_run()?;
            ensure!(
                started.elapsed() < START_LIMIT,
                "{} did not respond in time",
                self.name
            );
            thread::sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// Asks the program to exit, and kills it after [`STOP_LIMIT`].
    pub(crate) fn end(&mut self) {
        // The process ID of a child that was already reaped may belong to another process by now.
        if matches!(self.child.try_wait(), Ok(None)) {
            ask_to_end(&self.child);
        }
        let asked = Instant::now();
        while asked.elapsed() < STOP_LIMIT {
            // An error means that the child no longer exists.
            if !matches!(self.child.try_wait(), Ok(None)) {
                return;
            }
            thread::sleep(LOOK_EVERY);
        }
        eprintln!("{} did not shut down in time; killing it", self.name);
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A terminal sends Ctrl-C to its whole process group. Each child gets its own group, so that xtask can stop them in order.
#[cfg(unix)]
fn keep_from_ctrl_c(command: &mut Command) {
    use std::os::unix::process::CommandExt;
    command.process_group(0);
}

#[cfg(not(unix))]
fn keep_from_ctrl_c(_command: &mut Command) {}

#[cfg(unix)]
fn ask_to_end(child: &Child) {
    use rustix::process::{Pid, Signal, kill_process};
    // An error means that the child has already exited.
    let _ = kill_process(Pid::from_child(child), Signal::TERM);
}

#[cfg(not(unix))]
fn ask_to_end(_child: &Child) {
    // The child has already received the console's Ctrl-C, and Windows has no SIGTERM.
}

/// Whether a server on this loopback port answers a GET of `path` with status 200.
pub(crate) fn answers(port: u16, path: &str) -> bool {
    let ask = || -> std::io::Result<bool> {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n\r\n"
        )?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(&status == b"HTTP/1.1 200")
    };
    ask().unwrap_or(false)
}
