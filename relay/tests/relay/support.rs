//! Shared test fixtures: documents that produce deltas, in-memory clients, and relays that run in this process or in a
//! child process.

use std::collections::BTreeMap;
use std::future::Future;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use driftwood_client::driver::{Client, Host, Notice, Refusal};
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use driftwood_relay::config::{Config, Options};
use driftwood_relay::server::{ServeError, Server};
use driftwood_store::Store;
use driftwood_sync::{DocumentName, ErrorCode, Input, Level, LinkId, NodeId, ProtocolError, Role};
use futures_util::future::select_all;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The timeout for every wait. It is long enough for a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) fn name(text: &str) -> DocumentName {
    DocumentName::new(text).expect("a name")
}

/// Awaits `future`. Panics with `what` after `PATIENCE`.
pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    match timeout(PATIENCE, future).await {
        Ok(value) => value,
        Err(elapsed) => panic!("timed out ({elapsed}): {what}"),
    }
}

/// Copies the files of a folder, and of the folders in it.
pub(crate) fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("made");
    for entry in std::fs::read_dir(from).expect("readable") {
        let entry = entry.expect("readable");
        let (path, to) = (entry.path(), to.join(entry.file_name()));
        let kind = entry.file_type().expect("known");
        if kind.is_dir() {
            copy_folder(&path, &to);
        } else if kind.is_file() {
            std::fs::copy(path, to).expect("copied");
        }
    }
}

/// Returns `len` pseudo-random ASCII characters that barely compress. `number` is the seed.
pub(crate) fn noise(number: u32, len: usize) -> String {
    let mut state = (number + 1).wrapping_mul(0x9e37_79b9);
    let letter = |_| {
        // Marsaglia's xorshift.
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        char::from(b'!' + (state >> 8) as u8 % 94)
    };
    (0..len).map(letter).collect()
}

/// Returns the seed for a randomized test: `DRIFTWOOD_SEED`, or else a random number. The caller prints it.
pub(crate) fn seed() -> u64 {
    let given = std::env::var("DRIFTWOOD_SEED").ok();
    given.map_or_else(
        || getrandom::u64().expect("the operating system has randomness") >> 32,
        |seed| seed.parse().expect("DRIFTWOOD_SEED is a number"),
    )
}

/// A seeded random number generator (`SplitMix64`).
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }
}

/// A document that returns a delta for each write.
pub(crate) struct Author {
    pub(crate) doc: Doc,
    now_ms: u64,
}

impl Author {
    pub(crate) fn new(replica: u64) -> Self {
        Self {
            doc: Doc::new(ReplicaId::new(replica)),
            now_ms: 1_700_000_000_000,
        }
    }

    /// Appends `text` to the text container `body`.
    pub(crate) fn write(&mut self, text: &str) -> Delta {
        self.now_ms += 1;
        let end = self.doc.text("body").len();
        let mut edit = self.doc.edit(self.now_ms);
        edit.text("body").insert(end, text).expect("within limits");
        edit.commit()
    }

    pub(crate) fn body(&self) -> String {
        self.doc.text("body").to_string()
    }
}

/// Encoded deltas, each with the document's version after it.
type Log = Vec<(VersionVector, Arc<[u8]>)>;

/// A client's `Host`: keeps documents in memory and records every notice.
#[derive(Default)]
pub(crate) struct Notebook {
    pub(crate) authors: BTreeMap<DocumentName, Author>,
    logs: BTreeMap<DocumentName, Log>,
    pub(crate) notices: Vec<Notice>,
    /// Simulates a full disk: appends fail.
    pub(crate) full: bool,
}

impl Host for Notebook {
    fn merge(
        &mut self,
        document: &DocumentName,
        delta: &Arc<[u8]>,
        _origin: LinkId,
    ) -> Result<(), Refusal> {
        let author = self
            .authors
            .get_mut(document)
            .expect("the document is open");
        let delta = Delta::decode(delta).expect("the sync node has validated the delta");
        author.doc.merge(&delta).map(drop).map_err(|_| Refusal {
            code: ErrorCode::Gap,
            version: author.doc.version().clone(),
            anchors: Vec::new(),
        })
    }

    fn append(
        &mut self,
        document: &DocumentName,
        delta: &Arc<[u8]>,
        to: &VersionVector,
    ) -> Result<(), ErrorCode> {
        if self.full {
            return Err(ErrorCode::StorageFull);
        }
        let log = self.logs.entry(document.clone()).or_default();
        log.push((to.clone(), Arc::clone(delta)));
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn load(
        &mut self,
        document: &DocumentName,
        since: &VersionVector,
        _anchors: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
        let log = self.logs.get(document).map_or_default(Vec::as_slice);
        let missing = log.iter().filter(|(to, _)| !since.includes(to));
        Ok(missing.map(|(_, delta)| Arc::clone(delta)).collect())
    }

    fn notice(&mut self, notice: Notice) {
        self.notices.push(notice);
    }
}

/// A client with its documents.
pub(crate) struct Guest {
    pub(crate) client: Client<Notebook>,
    replica: u64,
}

impl Guest {
    pub(crate) fn new(replica: u64) -> Self {
        let config = driftwood_sync::Config::new(Role::Client, NodeId(0x1000 + replica));
        Self::with(config, replica)
    }

    pub(crate) fn with(config: driftwood_sync::Config, replica: u64) -> Self {
        Self {
            client: Client::new(config, Notebook::default()),
            replica,
        }
    }

    /// Creates a client that logs in with `token`.
    pub(crate) fn with_token(replica: u64, token: &str) -> Self {
        let mut config = driftwood_sync::Config::new(Role::Client, NodeId(0x1000 + replica));
        config.token = Some(token.as_bytes().to_vec());
        Self::with(config, replica)
    }

    /// Creates a client that opens `document` and dials `relay`.
    pub(crate) fn at(relay: SocketAddr, replica: u64, document: &str) -> Self {
        let mut guest = Self::new(replica);
        guest.open(document);
        guest.dial(relay);
        guest
    }

    pub(crate) fn dial(&mut self, relay: SocketAddr) {
        self.client
            .dial(&format!("ws://{relay}"))
            .expect("an address");
    }

    pub(crate) fn hang_up(&mut self, relay: SocketAddr) {
        self.client.hang_up(&format!("ws://{relay}"));
    }

    pub(crate) fn open(&mut self, document: &str) {
        let author = Author::new(self.replica);
        let version = author.doc.version().clone();
        self.client
            .host_mut()
            .authors
            .insert(name(document), author);
        let own = Some(ReplicaId::new(self.replica));
        self.client.handle(Input::Open {
            document: name(document),
            version,
            own,
        });
    }

    pub(crate) fn write(&mut self, document: &str, text: &str) {
        let document = name(document);
        let author = self
            .client
            .host_mut()
            .authors
            .get_mut(&document)
            .expect("open");
        let delta = author.write(text).encode().into();
        self.client.handle(Input::Local { document, delta });
    }

    pub(crate) fn body(&self, document: &str) -> String {
        self.client.host().authors[&name(document)].body()
    }

    pub(crate) fn version(&self, document: &str) -> &VersionVector {
        self.client.host().authors[&name(document)].doc.version()
    }

    /// Returns the document's local and received deltas, in the order in which they were stored.
    pub(crate) fn log(&self, document: &str) -> Vec<Arc<[u8]>> {
        let log = self.client.host().logs[&name(document)].iter();
        log.map(|(_, delta)| Arc::clone(delta)).collect()
    }

    /// Whether all of this client's own changes are saved at `level`. A relay acknowledges to a client only what that
    /// client sent.
    pub(crate) fn saved(&self, document: &str, level: Level) -> bool {
        self.saved_seq(document, level) == self.made(document)
    }

    /// Returns the sequence number of this client's latest change.
    pub(crate) fn made(&self, document: &str) -> u64 {
        self.version(document).get(ReplicaId::new(self.replica))
    }

    /// Returns the highest sequence number of this client that is saved at `level`.
    pub(crate) fn saved_seq(&self, document: &str, level: Level) -> u64 {
        let saved = self.client.node().saved(&name(document), level);
        saved.get(ReplicaId::new(self.replica))
    }

    pub(crate) fn errors(&self) -> impl Iterator<Item = &ProtocolError> {
        let notices = self.client.host().notices.iter();
        notices.filter_map(|notice| match notice {
            Notice::Problem { error, .. } => Some(error),
            _ => None,
        })
    }

    pub(crate) fn problems(&self) -> Vec<ErrorCode> {
        self.errors().map(|error| error.code).collect()
    }
}

/// Runs all clients until `condition` holds.
pub(crate) async fn until<const N: usize>(
    what: &str,
    mut guests: [&mut Guest; N],
    condition: impl Fn(&[&mut Guest; N]) -> bool,
) {
    soon(what, async {
        while !condition(&guests) {
            let steps = guests.iter_mut().map(|guest| Box::pin(guest.client.step()));
            select_all(steps).await;
        }
    })
    .await;
}

/// A relay in this process.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ServeError>>,
}

impl Relay {
    pub(crate) async fn start(store: Arc<dyn Store>) -> Self {
        Self::start_with(
            &Config {
                listen: "127.0.0.1:0".into(),
                ..Config::default()
            },
            store,
        )
        .await
    }

    pub(crate) async fn start_with(config: &Config, store: Arc<dyn Store>) -> Self {
        Self::start_with_options(config, &Options::default(), store).await
    }

    pub(crate) async fn start_with_options(
        config: &Config,
        options: &Options,
        store: Arc<dyn Store>,
    ) -> Self {
        let server = Server::bind_with_options(config, options, Some(store));
        let server = server.await.expect("a free port");
        let address = server.address();
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(server.serve(async {
            // Dropping the sender also stops the relay.
            let _ = stopped.await;
        }));
        Self {
            address,
            stop,
            task,
        }
    }

    /// Waits until the relay stops by itself.
    pub(crate) async fn ended(self) -> Result<(), ServeError> {
        soon("the relay ends", self.task).await.expect("no panic")
    }

    /// Shuts the relay down gracefully.
    pub(crate) async fn stop(self) -> Result<(), ServeError> {
        let _ = self.stop.send(());
        soon("the relay ends", self.task).await.expect("no panic")
    }
}

/// The relay binary, running in a child process. Killed when dropped.
pub(crate) struct Program {
    child: Child,
    pub(crate) address: SocketAddr,
}

impl Program {
    pub(crate) fn start(data: &Path, listen: &str, peers: &[SocketAddr]) -> Self {
        let peers: Vec<String> = peers
            .iter()
            .map(|peer| format!("--peer=ws://{peer}"))
            .collect();
        let peers: Vec<&str> = peers.iter().map(String::as_str).collect();
        Self::start_with(data, listen, &peers)
    }

    /// Starts the relay with additional flags.
    pub(crate) fn start_with(data: &Path, listen: &str, more: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
        command
            .arg("--listen")
            .arg(listen)
            .arg("--data")
            .arg(data)
            .args(["--log", "warn"])
            .args(more);
        Self::spawn(&mut command)
    }

    /// Spawns `command` and waits until the relay prints its address.
    pub(crate) fn spawn(command: &mut Command) -> Self {
        let mut child = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program starts");
        let mut line = String::new();
        let stdout = child.stdout.take().expect("piped");
        BufReader::new(stdout)
            .read_line(&mut line)
            .expect("the relay prints its address");
        let address = line
            .trim()
            .strip_prefix("listening on ")
            .and_then(|rest| rest.split_once("://"))
            .map(|(_scheme, rest)| rest)
            .and_then(|rest| rest.strip_suffix("/sync"))
            .and_then(|address| address.parse().ok())
            .unwrap_or_else(|| panic!("unexpected first line: {line:?}"));
        Self { child, address }
    }

    /// Reads a memory counter from `/proc/PID/status`, in bytes. For example, `VmRSS` is the resident size, and `VmHWM`
    /// is its peak since [`reset_peak`](Self::reset_peak).
    pub(crate) fn memory(&self, line: &str) -> u64 {
        let status = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(status).expect("it runs");
        let found = status.lines().find_map(|text| text.strip_prefix(line));
        let kib = found.and_then(|rest| rest.split_ascii_whitespace().nth(1));
        kib.and_then(|kib| kib.parse::<u64>().ok())
            .expect("a number")
            << 10
    }

    /// Returns the CPU time that the process has used so far, over all threads.
    #[cfg(target_os = "linux")]
    pub(crate) fn cpu(&self) -> Duration {
        let stat = format!("/proc/{}/stat", self.child.id());
        let stat = std::fs::read_to_string(stat).expect("it runs");
        // The fields follow the process name in parentheses. `utime` and `stime` are in hundredths of a second.
        let fields = stat.rsplit(") ").next().expect("a name");
        let ticks = fields.split(' ').skip(11).take(2);
        let ticks = ticks.map(|text| text.parse::<u64>().expect("a number"));
        Duration::from_millis(ticks.sum::<u64>() * 10)
    }

    /// The bytes that the process has read so far, including those from the page cache. Linux only.
    pub(crate) fn bytes_read(&self) -> u64 {
        let counters = format!("/proc/{}/io", self.child.id());
        let counters = std::fs::read_to_string(counters).expect("it runs");
        let bytes = counters.lines().find_map(|it| it.strip_prefix("rchar: "));
        bytes.and_then(|it| it.parse().ok()).expect("a number")
    }

    /// Resets the peak memory counter `VmHWM`.
    pub(crate) fn reset_peak(&self) {
        let path = format!("/proc/{}/clear_refs", self.child.id());
        std::fs::write(path, "5").expect("our child process");
    }

    /// Kills the relay with SIGKILL, and returns the address that it listened on.
    pub(crate) fn kill(mut self) -> SocketAddr {
        self.child.kill().expect("our child process");
        self.child.wait().expect("it ends");
        self.address
    }

    /// Sends a signal, such as `TERM`, and waits for the process to exit.
    pub(crate) async fn signal(self, signal: &str) -> ExitStatus {
        self.send(signal);
        self.ended().await
    }

    /// Sends a signal, such as `TERM`.
    pub(crate) fn send(&self, signal: &str) {
        let pid = self.child.id().to_string();
        let sent = Command::new("kill")
            .args(["-s", signal, &pid])
            .status()
            .expect("kill runs");
        assert!(sent.success());
    }

    /// Waits for the process to exit.
    pub(crate) async fn ended(mut self) -> ExitStatus {
        soon("the program ends", async {
            loop {
                if let Some(status) = self.child.try_wait().expect("our child process") {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Killing fails only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts an HTTP client with the product's TLS settings, because reqwest has no cryptography of its own here.
pub(crate) fn http_client() -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .use_preconfigured_tls(driftwood_net::tls::Trust::public().client_config())
}
