//! Well-behaved clients that read and write continuously, and record their acknowledgement latency.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use driftwood_client::driver::{LinkState, Notice};
use driftwood_crdt::VersionVector;
use driftwood_sync::Level;
use futures_util::future::select_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::support::{Guest, soon};

/// The interval between one client's writes.
const WRITE_EVERY: Duration = Duration::from_millis(500);

/// The number of clients per document.
const SHARED_BY: usize = 10;

/// For each change, the time of the write and its acknowledgement latency.
type Waits = Vec<(Instant, Duration)>;

struct Member {
    guest: Guest,
    document: String,
    waits: Waits,
}

/// A group of running clients.
pub(crate) struct Crowd {
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<Member>>,
}

fn document(member: usize) -> String {
    format!("room{}", member / SHARED_BY)
}

impl Crowd {
    /// Starts one client per token.
    pub(crate) fn start(relay: SocketAddr, tokens: &[String]) -> Self {
        let (stop, stopped) = watch::channel(false);
        let member = |(at, token): (usize, &String)| {
            let mut guest = Guest::with_token(at as u64 + 1, token);
            let document = document(at);
            guest.open(&document);
            guest.dial(relay);
            let member = Member {
                guest,
                document,
                waits: Waits::new(),
            };
            // Stagger the clients' writes.
            let begin = WRITE_EVERY * at as u32 / tokens.len() as u32;
            tokio::spawn(member.work(begin, stopped.clone()))
        };
        let tasks = tokens.iter().enumerate().map(member).collect();
        Self { stop, tasks }
    }

    /// Stops the writes, and waits until all clients have converged and all changes are saved. Checks that no client
    /// was disconnected or received an error. Returns the latencies.
    pub(crate) async fn finish(self) -> Waits {
        self.stop.send_replace(true);
        let mut members = Vec::new();
        for task in self.tasks {
            members.push(soon("a member stops", task).await.expect("no panic"));
        }
        let mut written: BTreeMap<String, VersionVector> = BTreeMap::new();
        for member in &members {
            let version = member.guest.version(&member.document);
            let all = written.entry(member.document.clone()).or_default();
            all.merge(version);
        }
        let is_whole = |member: &Member| {
            *member.guest.version(&member.document) == written[&member.document]
                && member.guest.saved(&member.document, Level::Relay)
        };
        soon("all clients converge", async {
            while !members.iter().all(is_whole) {
                let steps = members.iter_mut();
                select_all(steps.map(|member| Box::pin(member.guest.client.step()))).await;
            }
        })
        .await;
        for member in &members {
            member.check();
        }
        for pair in members.windows(2) {
            if pair[0].document == pair[1].document {
                let [a, b] = [&pair[0], &pair[1]].map(|it| it.guest.body(&it.document));
                assert_eq!(a, b, "{}", pair[0].document);
            }
        }
        members.into_iter().flat_map(|it| it.waits).collect()
    }
}

impl Member {
    async fn work(mut self, begin: Duration, mut stopped: watch::Receiver<bool>) -> Self {
        let mut writing = tokio::time::interval_at((Instant::now() + begin).into(), WRITE_EVERY);
        let mut unsaved = VecDeque::new();
        loop {
            tokio::select! {
                () = self.guest.client.step() => {}
                _ = writing.tick() => {
                    self.guest.write(&self.document, "a line\n");
                    unsaved.push_back((self.guest.made(&self.document), Instant::now()));
                }
                _ = stopped.wait_for(|stopped| *stopped) => return self,
            }
            let saved = self.guest.saved_seq(&self.document, Level::Relay);
            while let Some((_, at)) = unsaved.front().filter(|(seq, _)| *seq <= saved) {
                self.waits.push((*at, at.elapsed()));
                unsaved.pop_front();
            }
        }
    }

    fn check(&self) {
        assert_eq!(self.guest.problems(), [], "{}", self.document);
        let offline = |notice: &&Notice| {
            let Notice::Link { state, .. } = notice else {
                return false;
            };
            matches!(state, LinkState::Offline { .. })
        };
        let notices = &self.guest.client.host().notices;
        assert_eq!(notices.iter().filter(offline).count(), 0, "disconnected");
    }
}

/// Returns the `part`th percentile of the latencies of changes written between `from` and `to`.
pub(crate) fn percentile(waits: &Waits, part: usize, from: Instant, to: Instant) -> Duration {
    let between = waits.iter().filter(|(at, _)| (from..to).contains(at));
    let mut sorted: Vec<Duration> = between.map(|&(_, wait)| wait).collect();
    sorted.sort_unstable();
    assert!(!sorted.is_empty(), "no writes in this interval");
    sorted[(sorted.len() - 1) * part / 100]
}
