//! The test setup: a relay with a memory cap, a user who exceeds its limits, and a second user who must stay unaffected.

use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use driftwood_client::driver::{LinkState, Notice};
use driftwood_sync::{ErrorCode, Level};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::SHARE;
use super::socket::Link;
use crate::login::Office;
use crate::loopback::http;
use crate::operation::{get, metric};
use crate::support::{Guest, Program, noise, soon, until};

const PAUSE: Duration = Duration::from_millis(50);

pub(super) fn raise_descriptor_limit() {
    let files = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: files.maximum,
        ..files
    };
    setrlimit(Resource::Nofile, raised).expect("the soft limit may rise to the hard limit");
}

/// Starts the relay with `--memory`, under a data segment limit of the same size.
pub(super) fn start_capped(office: &Office, data: &Path, memory: usize, flags: &[&str]) -> Program {
    raise_descriptor_limit();
    let script = format!("ulimit -c 0 && ulimit -d {} && exec \"$@\"", memory >> 10);
    let mut command = Command::new("sh");
    command
        .args(["-c", &script, "sh", env!("CARGO_BIN_EXE_driftwood-relay")])
        .args(["--listen", "127.0.0.1:0", "--log", "error"])
        .args(["--memory", &format!("{}MiB", memory >> 20)])
        .args(flags)
        .arg("--data")
        .arg(data)
        .arg("--auth-key")
        .arg(office.key())
        // Thread stacks count towards the memory cap even if unused. Fix their number at the default of a two-core machine.
        .env("TOKIO_WORKER_THREADS", "2");
    Program::spawn(&mut command)
}

/// Prints the relay's peak memory use since the last call, and asserts that it is below `memory`.
pub(super) fn check_peak(relay: &Program, memory: usize, label: &str, started: Instant) {
    let (peak, data) = (relay.memory("VmHWM"), relay.memory("VmData"));
    eprintln!(
        "{label}: peak {} MiB, data segment {} MiB, {:.1?}",
        peak >> 20,
        data >> 20,
        started.elapsed()
    );
    assert!(peak < memory as u64, "{label}");
    relay.reset_peak();
}

pub(super) async fn eventually(what: &str, condition: impl AsyncFn() -> bool) {
    soon(what, async {
        while !condition().await {
            sleep(PAUSE).await;
        }
    })
    .await;
}

pub(super) struct Scene {
    relay: Program,
    memory: usize,
    pub(super) address: SocketAddr,
    /// Two tokens of the user who exceeds the limits.
    pub(super) token: String,
    pub(super) read_only_token: String,
    pub(super) second_token: String,
    /// The number of the second user's acknowledged writes.
    acknowledged: watch::Receiver<u64>,
    writer: JoinHandle<()>,
    replicas: AtomicU64,
    office: Office,
}

impl Scene {
    pub(super) async fn start(memory: usize, flags: &[&str], fill: impl FnOnce(&Path)) -> Self {
        let office = Office::new("hs256");
        let data = office.folder.path().join("data");
        fill(&data);
        // Rate limits would refuse many attempts before a memory limit does.
        let unlimited = [
            "--principal-changes=0",
            "--principal-bytes=0",
            "--address-changes=0",
            "--address-bytes=0",
        ];
        let relay = start_capped(&office, &data, memory, &[&unlimited, flags].concat());
        let second_token = office.token("bob", &["--doc", "*:write"]);
        let (count, mut acknowledged) = watch::channel(0);
        let mut writer = Guest::with_token(1, &second_token);
        writer.open("diary");
        writer.dial(relay.address);
        let writer = tokio::spawn(keep_writing(writer, count));
        soon("the first write", acknowledged.changed())
            .await
            .expect("the writer runs");
        Self {
            address: relay.address,
            relay,
            memory,
            token: office.token("eve", &["--doc", "*:write"]),
            read_only_token: office.token("eve", &["--doc", "*:read"]),
            second_token,
            acknowledged,
            writer,
            replicas: AtomicU64::new(2),
            office,
        }
    }

    /// Runs one overload scenario. While its connections are still open, checks that the second user is served and that
    /// the relay's peak memory is below the cap.
    pub(super) fn item<'a, T: 'a>(
        &'a self,
        label: &'a str,
        attempts: impl Future<Output = T> + 'a,
    ) -> impl Future<Output = T> + 'a {
        // The scenarios hold whole clients, which would make every caller's future large.
        Box::pin(async move {
            let started = Instant::now();
            let held = attempts.await;
            self.serve_second_user().await;
            check_peak(&self.relay, self.memory, label, started);
            held
        })
    }

    /// Stops the relay, and returns the owner of its folder.
    pub(super) async fn stop(self) -> Office {
        self.writer.abort();
        assert!(self.relay.signal("TERM").await.success());
        self.office
    }

    /// Closes these connections, and waits until the second user's client is the only one connected.
    pub(super) async fn release(&self, links: Vec<Link>) {
        drop(links);
        eventually("the links end", async || {
            self.metric("connections{kind=\"client\"}").await == 1
        })
        .await;
    }

    /// Runs an overload scenario that fills the user's buffers on the relay, and waits until the relay has freed them.
    pub(super) async fn release_buffers(
        &self,
        label: &str,
        attempts: impl Future<Output = Vec<TcpStream>>,
    ) {
        let before = self.metric("buffer_bytes").await;
        drop(self.item(label, attempts).await);
        eventually("the buffers are released", async || {
            self.metric("buffer_bytes").await < before + SHARE / 16
        })
        .await;
    }

    pub(super) async fn metric(&self, name: &str) -> usize {
        let text = http(self.address, &get("/metrics")).await;
        let value = metric(&text, &format!("driftwood_{name}")) as i64;
        usize::try_from(value).expect("a count")
    }

    pub(super) fn new_replica(&self) -> u64 {
        self.replicas.fetch_add(1, Ordering::Relaxed)
    }

    /// Checks that the well-behaved second user can still write, connect, upload in parts, download and use HTTP.
    pub(super) async fn serve_second_user(&self) {
        let mut acknowledged = self.acknowledged.clone();
        let before = *acknowledged.borrow();
        let document = format!("photo{}", self.new_replica());
        let [mut author, mut reader] = [(); 2].map(|()| {
            let mut guest = Guest::with_token(self.new_replica(), &self.second_token);
            guest.open(&document);
            guest
        });
        author.dial(self.address);
        let text = noise(0, 400 << 10);
        author.write(&document, &text);
        until("the second user's upload", [&mut author], |[it]| {
            it.saved(&document, Level::Relay)
        })
        .await;
        // A client sends its `Hello` only while it is polled, and the relay does not wait long for it.
        reader.dial(self.address);
        until("the second user's download", [&mut reader], |[it]| {
            it.version(&document) == author.version(&document)
        })
        .await;
        // On a busy machine a handshake can time out, and the client then connects again.
        let mut problems = [author.problems(), reader.problems()].concat();
        problems.retain(|code| *code != ErrorCode::Timeout);
        assert_eq!(problems, []);
        let body = r#"{"changes": [{"op": "count", "at": ["visits"], "by": 1}]}"#;
        let answer = exchange(
            self.address,
            &self.second_token,
            "POST /api/documents/counter",
            body.as_bytes(),
        )
        .await;
        assert_eq!(answer.0, 200, "{}", answer.1);
        let progress = soon(
            "the second user's writes",
            acknowledged.wait_for(|it| *it > before + 1),
        );
        progress
            .await
            .expect("the writer was neither refused nor disconnected");
    }
}

async fn keep_writing(mut writer: Guest, acknowledged: watch::Sender<u64>) {
    loop {
        writer.write("diary", "a line\n");
        until("an acknowledgement", [&mut writer], |[it]| {
            it.saved("diary", Level::Relay)
        })
        .await;
        assert_eq!(writer.problems(), []);
        let is_offline = |it: &Notice| {
            matches!(
                it,
                Notice::Link {
                    state: LinkState::Offline { .. },
                    ..
                }
            )
        };
        assert!(!writer.client.host().notices.iter().any(is_offline));
        acknowledged.send_modify(|count| *count += 1);
        sleep(PAUSE).await;
    }
}

/// Sends the head of a request, such as `GET /path`. `headers` ends with a line break unless it is empty.
pub(super) async fn request(
    relay: SocketAddr,
    token: &str,
    line: &str,
    headers: &str,
) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    // Use a small receive buffer, so that an unread response stays in the relay's memory instead of the kernel's.
    socket.set_recv_buffer_size(64 << 10).expect("a socket");
    let mut stream = soon("connected", socket.connect(relay))
        .await
        .expect("the relay listens");
    let head = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\n{headers}\r\n"
    );
    stream.write_all(head.as_bytes()).await.expect("sent");
    stream
}

/// Reads the head of a response, and nothing of its body.
pub(super) async fn status(stream: &mut TcpStream) -> u16 {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(
            soon("a response", stream.read_u8())
                .await
                .expect("the relay answers"),
        );
    }
    String::from_utf8_lossy(&head[9..12])
        .parse()
        .expect("a status")
}

pub(super) async fn body(mut stream: TcpStream) -> String {
    let mut body = Vec::new();
    soon("a body", stream.read_to_end(&mut body))
        .await
        .expect("received");
    String::from_utf8_lossy(&body).into_owned()
}

/// Sends a complete HTTP request, and returns the status and body of the response.
pub(super) async fn exchange(
    relay: SocketAddr,
    token: &str,
    line: &str,
    content: &[u8],
) -> (u16, String) {
    let mut stream = request(
        relay,
        token,
        line,
        &format!("Content-Length: {}\r\n", content.len()),
    )
    .await;
    stream.write_all(content).await.expect("sent");
    (status(&mut stream).await, body(stream).await)
}
