//! Three relay processes are killed, stopped and disconnected at random while clients write. After reconnecting, every
//! relay must have every acknowledged change, although the writers have left.
//!
//! The relays do not poll each other, because the poll would repair within a minute whatever a reconnect has missed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Level};
use futures_util::future::select_all;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::proxy::Proxy;
use crate::support::{Guest, Program, Random, name, seed, soon, until};

/// Faults are injected until the relays have acknowledged at least this many changes.
const CHANGES_MIN: u64 = 500;

/// The minimum time for which faults are injected, for each relay topology.
const STORM_TIME: Duration = Duration::from_secs(30);

const WRITE_EVERY: Duration = Duration::from_millis(40);

/// The minimum uptime before a relay is stopped again, because its peers back off further after each failure.
const REST_TIME: Duration = Duration::from_secs(6);

const DOCUMENTS: [&str; 3] = ["plans", "notes", "trip"];

fn start_relay(data: &TempDir, listen: &str, peers: &[SocketAddr]) -> Program {
    let peers: Vec<String> = peers.iter().map(|it| format!("--peer=ws://{it}")).collect();
    let mut flags = vec!["--test-no-peer-poll"];
    flags.extend(peers.iter().map(String::as_str));
    Program::start_with(data.path(), listen, &flags)
}

struct Node {
    data: TempDir,
    peers: Vec<SocketAddr>,
    /// The relay process, or `None` while it is down.
    program: Option<Program>,
    address: SocketAddr,
    since: Instant,
}

impl Node {
    fn start(peers: Vec<SocketAddr>) -> Self {
        let data = tempfile::tempdir().expect("temporary folder");
        let program = start_relay(&data, "127.0.0.1:0", &peers);
        Self {
            address: program.address,
            data,
            peers,
            program: Some(program),
            since: Instant::now(),
        }
    }

    /// Stops the relay with SIGKILL if `kill` is set, and with SIGTERM otherwise.
    async fn stop(&mut self, kill: bool) {
        let program = self.program.take().expect("it runs");
        if kill {
            program.kill();
        } else {
            assert!(program.signal("TERM").await.success());
        }
    }

    fn start_again(&mut self) {
        let listen = self.address.to_string();
        self.program = Some(start_relay(&self.data, &listen, &self.peers));
        self.since = Instant::now();
    }
}

/// Writes to each document in turn until it is stopped. Raises `acknowledged` to the number of changes that its relay has acknowledged.
async fn write(
    mut guest: Guest,
    acknowledged: Arc<AtomicU64>,
    mut stopped: watch::Receiver<bool>,
) -> Guest {
    let mut writing = tokio::time::interval(WRITE_EVERY);
    let mut documents = DOCUMENTS.iter().cycle();
    loop {
        let saved = DOCUMENTS.map(|it| guest.client.node().saved(&name(it), Level::Relay));
        let changes = saved
            .iter()
            .flat_map(VersionVector::iter)
            .map(|(_, seq)| seq);
        acknowledged.fetch_max(changes.sum(), Ordering::Relaxed);
        tokio::select! {
            () = guest.client.step() => {}
            _ = writing.tick() => guest.write(documents.next().expect("it cycles"), "x"),
            _ = stopped.wait_for(|stopped| *stopped) => return guest,
        }
    }
}

struct Storm {
    nodes: Vec<Node>,
    proxies: Vec<Proxy>,
    stop: watch::Sender<bool>,
    writers: Vec<JoinHandle<Guest>>,
    acknowledged: Arc<AtomicU64>,
    // The proxies can look up their targets only while these senders are alive.
    _targets: Vec<watch::Sender<Option<SocketAddr>>>,
}

impl Storm {
    /// Each pair in `links` holds the index of a dialling relay and the index of its peer.
    async fn start(links: &[(usize, usize)]) -> Self {
        let (mut targets, mut proxies) = (Vec::new(), Vec::new());
        for _ in links {
            let (target, wanted) = watch::channel(None);
            targets.push(target);
            proxies.push(Proxy::start(wanted).await);
        }
        let dials = |node| {
            let own = links.iter().zip(&proxies);
            let own = own.filter(move |((from, _), _)| *from == node);
            own.map(|(_, proxy)| proxy.address).collect()
        };
        let nodes: Vec<Node> = (0..3).map(|node| Node::start(dials(node))).collect();
        for (target, &(_, to)) in targets.iter().zip(links) {
            target.send_replace(Some(nodes[to].address));
        }
        let (stop, stopped) = watch::channel(false);
        let acknowledged = Arc::default();
        let writer = |number: u64| {
            let mut guest = Guest::new(1 + number);
            for document in DOCUMENTS {
                guest.open(document);
            }
            guest.dial(nodes[number as usize % 3].address);
            tokio::spawn(write(guest, Arc::clone(&acknowledged), stopped.clone()))
        };
        let writers = (0..6).map(writer).collect();
        Self {
            nodes,
            proxies,
            stop,
            writers,
            acknowledged,
            _targets: targets,
        }
    }

    async fn rage(&mut self, random: &mut Random) {
        let begun = Instant::now();
        let (mut cuts, mut kills, mut ends) = (0, 0, 0);
        while begun.elapsed() < STORM_TIME
            || self.acknowledged.load(Ordering::Relaxed) < CHANGES_MIN
        {
            tokio::time::sleep(Duration::from_millis(50 + random.below(500) as u64)).await;
            let link = random.below(self.proxies.len());
            let node = random.below(3);
            match random.below(5) {
                0 | 1 => {
                    self.proxies[link].cut();
                    cuts += 1;
                }
                2 | 3 => self.proxies[link].heal(),
                _ if self.nodes[node].since.elapsed() < REST_TIME => {}
                _ => {
                    let kill = random.below(2) == 0;
                    *(if kill { &mut kills } else { &mut ends }) += 1;
                    self.nodes[node].stop(kill).await;
                    let away = Duration::from_millis(random.below(1_000) as u64);
                    tokio::time::sleep(away).await;
                    self.nodes[node].start_again();
                }
            }
        }
        println!("{cuts} cuts, {kills} killed, {ends} ended");
    }

    /// Stops and disconnects the writers. Returns the acknowledged version of each document.
    async fn quiet(&mut self) -> BTreeMap<DocumentName, VersionVector> {
        self.stop.send_replace(true);
        let mut acknowledged: BTreeMap<_, VersionVector> = BTreeMap::new();
        for writer in self.writers.drain(..) {
            let guest = soon("a writer stops", writer).await.expect("no panic");
            for document in DOCUMENTS.map(name) {
                let saved = guest.client.node().saved(&document, Level::Relay);
                let all = acknowledged.entry(document).or_default();
                all.merge(&saved);
            }
            drop(guest);
        }
        acknowledged
    }

    /// Cuts every link, and stores a change on each relay. Adds those changes to `acknowledged`.
    async fn partition(&mut self, acknowledged: &mut BTreeMap<DocumentName, VersionVector>) {
        for proxy in &self.proxies {
            proxy.cut();
        }
        for ((node, document), replica) in self.nodes.iter().zip(DOCUMENTS).zip(200..) {
            let mut guest = Guest::at(node.address, replica, document);
            guest.write(document, "x");
            until("a partitioned relay acknowledges", [&mut guest], |[it]| {
                it.saved(document, Level::Relay)
            })
            .await;
            let all = acknowledged.entry(name(document)).or_default();
            all.merge(guest.version(document));
        }
    }

    /// Restores the links, and waits until all three relays have every acknowledged change.
    async fn heal(&mut self, acknowledged: &BTreeMap<DocumentName, VersionVector>) {
        let reader = |(at, node): (usize, &Node)| {
            let mut guest = Guest::new(100 + at as u64);
            for document in DOCUMENTS {
                guest.open(document);
            }
            guest.dial(node.address);
            guest
        };
        let mut readers: Vec<Guest> = self.nodes.iter().enumerate().map(reader).collect();
        for proxy in &self.proxies {
            proxy.heal();
        }
        soon("all converge", async {
            while !is_whole(&readers, acknowledged) {
                let steps = readers.iter_mut();
                select_all(steps.map(|reader| Box::pin(reader.client.step()))).await;
            }
        })
        .await;
    }
}

fn is_whole(readers: &[Guest], acknowledged: &BTreeMap<DocumentName, VersionVector>) -> bool {
    acknowledged.iter().all(|(document, version)| {
        let held = |reader: &Guest| reader.version(document.as_str()).clone();
        let first = held(&readers[0]);
        first.includes(version) && readers.iter().all(|reader| held(reader) == first)
    })
}

async fn storm(what: &str, links: &[(usize, usize)]) {
    let seed = seed();
    println!("{what}: DRIFTWOOD_SEED={seed}");
    let mut storm = Storm::start(links).await;
    storm.rage(&mut Random::new(seed)).await;
    let mut acknowledged = storm.quiet().await;
    let changes = acknowledged.values().flat_map(VersionVector::iter);
    let changes: u64 = changes.map(|(_, seq)| seq).sum();
    storm.heal(&acknowledged).await;
    // The random faults can end with all links up. This round always needs a reconnect.
    storm.partition(&mut acknowledged).await;
    storm.heal(&acknowledged).await;
    println!("{what}: {changes} acknowledged changes");
    assert!(
        changes >= CHANGES_MIN,
        "{what}: hardly anything was written"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_chain_of_three_relays_loses_no_acknowledged_change_under_random_faults() {
    storm("line", &[(0, 1), (1, 2)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_ring_of_three_relays_loses_no_acknowledged_change_under_random_faults() {
    storm("ring", &[(0, 1), (1, 2), (2, 0)]).await;
}
