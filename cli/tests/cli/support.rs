//! Test devices, in-process relays, and child processes whose output is read line by line.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use driftwood_relay::config::{Config, Options};
use driftwood_relay::server::Server;
use tempfile::TempDir;
use tokio::sync::oneshot;

/// The timeout for every wait. It is generous because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(60);

/// A simulated device: a temporary data folder.
pub(crate) struct Device {
    folder: TempDir,
}

impl Device {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().expect("temporary folder");
        Self { folder }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The command with these arguments, not yet started.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.arg("--data").arg(self.folder()).args(args);
        for variable in developer_variables() {
            command.env_remove(variable);
        }
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(crate) fn run(&self, args: &[&str]) -> String {
        succeeded(&self.command(args).output().expect("it starts"))
    }

    /// Runs a command that must exit with `code`, and returns its standard error.
    pub(crate) fn fails(&self, code: i32, args: &[&str]) -> String {
        let output = self.command(args).output().expect("it starts");
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {errors}");
        assert!(!errors.contains("panicked"), "{errors}");
        errors
    }

    /// Runs a sync that must time out with a message that contains `reason`. If the `--timeout` passes before the relay has
    /// answered, as on a busy machine, the sync is repeated with a longer one.
    pub(crate) fn times_out(&self, args: &[&str], reason: &str) {
        let mut messages = Vec::new();
        for seconds in ["1", "4", "16", "64"] {
            let errors = self.fails(3, &[args, &["--timeout", seconds]].concat());
            if errors.contains(reason) {
                return;
            }
            messages.push(errors);
        }
        panic!("no message contains {reason:?}: {messages:?}");
    }

    /// Replaces a note's text.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let mut child = self
            .command(&["edit", name, "--from", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut stdin = child.stdin.take().expect("piped");
        stdin.write_all(text.as_bytes()).expect("it reads");
        drop(stdin);
        succeeded(&child.wait_with_output().expect("it ends"));
    }

    pub(crate) fn body(&self, name: &str) -> String {
        self.run(&["show", name, "--body"])
    }

    /// Returns the whole document as JSON.
    pub(crate) fn json(&self, name: &str) -> serde_json::Value {
        serde_json::from_str(&self.run(&["show", name, "--json"])).expect("it prints JSON")
    }

    /// Starts a command whose output is read while it runs.
    pub(crate) fn start(&self, args: &[&str]) -> Running {
        let mut child = self
            .command(args)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let output = lines(child.stdout.take().expect("piped"));
        let errors = lines(child.stderr.take().expect("piped"));
        Running {
            child,
            output,
            errors,
        }
    }
}

/// The variables in the developer's environment that would configure the command under test.
pub(crate) fn developer_variables() -> impl Iterator<Item = OsString> {
    let names = std::env::vars_os().map(|(name, _)| name);
    let own = names.filter(|name| name.to_string_lossy().starts_with("DRIFTWOOD_"));
    own.chain(["VISUAL", "EDITOR"].map(OsString::from))
}

pub(crate) fn program() -> &'static str {
    env!("CARGO_BIN_EXE_driftwood")
}

fn succeeded(output: &Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {errors}", output.status);
    String::from_utf8(output.stdout.clone()).expect("it prints UTF-8")
}

/// A running command. Dropping it kills the process.
pub(crate) struct Running {
    child: Child,
    output: Receiver<String>,
    errors: Receiver<String>,
}

impl Running {
    /// Waits for a line on standard output that contains `part`.
    pub(crate) fn prints(&self, part: &str) -> String {
        wait_for(&self.output, part)
    }

    /// Waits for a line on standard error that contains `part`.
    pub(crate) fn says(&self, part: &str) -> String {
        wait_for(&self.errors, part)
    }

    /// Sends SIGINT, as Ctrl-C does, and returns the exit code.
    #[cfg(unix)]
    pub(crate) fn interrupt(self) -> Option<i32> {
        let pid = self.child.id().to_string();
        let killed = Command::new("kill").args(["-INT", &pid]).status();
        assert!(killed.expect("kill starts").success());
        self.ends()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        let status = self.child.try_wait();
        status.expect("the process status is readable").is_some()
    }

    /// Waits for the process to exit, and returns its exit code.
    pub(crate) fn ends(mut self) -> Option<i32> {
        let mut code = None;
        until("the command ends", || {
            let status = self
                .child
                .try_wait()
                .expect("the process status is readable");
            code = status.map(|status| status.code());
            code.is_some()
        });
        code.flatten()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Polls until a condition holds, and panics on timeout. The pauses grow, because many conditions start a process.
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        let waited = start.elapsed();
        assert!(waited < PATIENCE, "not in time: {what}");
        thread::sleep((waited / 3).clamp(Duration::from_millis(10), Duration::from_millis(400)));
    }
}

fn lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            // Keep reading even without a receiver, or the process would block on a full pipe.
            let _ = sender.send(line);
        }
    });
    receiver
}

fn wait_for(lines: &Receiver<String>, part: &str) -> String {
    let mut seen = Vec::new();
    let give_up = Instant::now() + PATIENCE;
    loop {
        match lines.recv_timeout(give_up.saturating_duration_since(Instant::now())) {
            Ok(line) if line.contains(part) => return line,
            Ok(line) => seen.push(line),
            Err(error) => panic!("no `{part}` ({error}) in {seen:#?}"),
        }
    }
}

/// An in-process relay with its own folder and port.
pub(crate) struct Relay {
    data: TempDir,
    settings: Config,
    /// The relay's options. A change takes effect at the next restart.
    pub(crate) options: Options,
    serving: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Relay {
    pub(crate) fn start() -> Self {
        Self::start_with(|_| Config::default())
    }

    /// Starts a relay with custom settings. `settings` receives a folder for keys and certificates.
    pub(crate) fn start_with(settings: impl FnOnce(&Path) -> Config) -> Self {
        let data = tempfile::tempdir().expect("temporary folder");
        let settings = Config {
            listen: "127.0.0.1:0".into(),
            data: data.path().join("store"),
            ..settings(data.path())
        };
        Self {
            data,
            settings,
            options: Options::default(),
            serving: None,
        }
        .restarted()
    }

    /// The temporary folder that holds the relay's store and other files.
    pub(crate) fn folder(&self) -> &Path {
        self.data.path()
    }

    /// A stopped relay. Nothing listens on its address.
    pub(crate) fn down() -> Self {
        let mut relay = Self::start();
        relay.stop();
        relay
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.settings.tls_cert.is_some() {
            "wss"
        } else {
            "ws"
        };
        format!("{scheme}://{}", self.settings.listen)
    }

    pub(crate) fn stop(&mut self) {
        if let Some((stop, thread)) = self.serving.take() {
            let _ = stop.send(());
            thread.join().expect("the relay ends in order");
        }
    }

    /// Restarts the relay with the same address and data.
    pub(crate) fn restarted(mut self) -> Self {
        self.stop();
        let (config, options) = (self.settings.clone(), self.options.clone());
        let (stop, stopped) = oneshot::channel::<()>();
        let (started, address) = channel();
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().expect("a runtime");
            runtime.block_on(async {
                let server = Server::bind_with_options(&config, &options, None)
                    .await
                    .expect("the relay starts");
                started
                    .send(server.address())
                    .expect("the test is waiting for the address");
                let shutdown = async {
                    let _ = stopped.await;
                };
                server.serve(shutdown).await.expect("the relay serves");
            });
        });
        let address = address.recv_timeout(PATIENCE).expect("the relay starts");
        self.settings.listen = address.to_string();
        self.serving = Some((stop, thread));
        self
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The path of a bundled recording.
pub(crate) fn session(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/vectors/sessions")
        .join(name)
}

/// The folder of the large public editing traces, which are not part of the repository.
pub(crate) fn traces() -> PathBuf {
    let folder = std::env::var_os("DRIFTWOOD_TRACES").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/traces"),
        PathBuf::from,
    );
    assert!(folder.is_dir(), "no traces in {}", folder.display());
    folder
}
