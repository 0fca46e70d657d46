//! The benchmark's scenarios, called rows. Each runs on a new server process.

mod burst;
mod cluster;
mod documents;
mod fan_out;
mod idle;
mod ingest;
mod rejoin;
mod slow;

use crate::client::{Client, Crowd};
use crate::contender::Contender;
use crate::dialect::Update;
use crate::document::Copy;
use crate::marker;
use crate::server::Server;
use crate::socket::Outgoing;
use crate::{Scale, Site};
use anyhow::Result;
pub use cluster::{Load, Traffic};
use std::time::{Duration, Instant};
use tokio::time::sleep_until;

/// The results of one scenario, as metric names and values.
pub type Values = Vec<(&'static str, f64)>;

/// How long a scenario waits for outstanding deliveries after its last send.
const LATE_MAX: Duration = Duration::from_secs(20);

/// The names of the report columns that the performance goals refer to.
pub const CPU: &str = "CPU s per 100,000";
pub const P50: &str = "p50 ms";
pub const P99: &str = "p99 ms";
pub const ACK_P99: &str = "ack p99 ms";
pub const TOTAL_CPU: &str = "CPU µs per delivery";
pub const ROWS_WRITTEN: &str = "rows per change";
pub const PER_CORE_SECOND: &str = "deliveries per core-second";
pub const CPU_S: &str = "CPU s";
pub const BASE: &str = "base RSS MB";
pub const EACH: &str = "KiB each, one document";
pub const EACH_OWN: &str = "KiB each, a document each";
pub const JOIN: &str = "join after restart ms";
pub const WHOLE: &str = "all synced ms";

/// A benchmark scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Row {
    FanOut(usize),
    Burst,
    Documents,
    Idle,
    Ingest,
    Rejoin,
    Slow,
    /// A cluster of this many relays that share one database.
    Cluster(usize, Traffic),
}

impl Row {
    /// The name in reports and for `--only`.
    pub fn name(self) -> String {
        match self {
            Self::FanOut(readers) => format!("fan-out to {readers}"),
            Self::Burst => "burst to 100".to_owned(),
            Self::Documents => "500 documents".to_owned(),
            Self::Idle => "idle connections".to_owned(),
            Self::Ingest => "ingest and cold join".to_owned(),
            Self::Rejoin => "return of 200".to_owned(),
            Self::Slow => "slow reader".to_owned(),
            Self::Cluster(1, traffic) => format!("cluster: {}, 1 relay", traffic.name()),
            Self::Cluster(relays, traffic) => {
                format!("cluster: {}, {relays} relays", traffic.name())
            }
        }
    }

    /// The description in the report.
    pub fn about(self, scale: &Scale) -> String {
        match self {
            Self::FanOut(_) => format!("one writer, 20 updates/s for {} s", scale.seconds),
            Self::Burst => {
                "one writer, its rate doubled each second until the server falls behind: \
                            half a second late, or p99 over 100 ms"
                    .to_owned()
            }
            Self::Documents => format!(
                "{} documents of one writer and one reader, 500 updates/s in all for {} s",
                scale.documents, scale.seconds
            ),
            Self::Idle => format!(
                "{} connections, then as many with a document each",
                scale.idle
            ),
            Self::Ingest => {
                "one writer, keystroke by keystroke, at most 9,500 a second and 1,000 not \
                             acknowledged; then the server restarts and an empty client joins"
                    .to_owned()
            }
            Self::Rejoin => format!(
                "{} clients with 50 offline edits each reconnect at once",
                scale.returning
            ),
            Self::Slow => format!(
                "one of 11 readers stops while {} updates of 2 KiB are sent, then resumes",
                scale.passing
            ),
            Self::Cluster(_, traffic) => cluster::about(traffic, scale),
        }
    }

    /// Whether this scenario applies to the given server.
    pub fn takes(self, contender: Contender) -> bool {
        match self {
            Self::Ingest | Self::Rejoin => contender.keeps(),
            Self::Cluster(..) => contender.has_cluster_mode(),
            _ => true,
        }
    }

    /// Whether this scenario runs a cluster of relays, and so needs PostgreSQL.
    pub fn is_cluster(self) -> bool {
        matches!(self, Self::Cluster(..))
    }

    /// Runs this scenario once against a server.
    pub async fn measure(self, site: &Site, contender: Contender, scale: &Scale) -> Result<Values> {
        match self {
            Self::FanOut(readers) => fan_out::measure(site, contender, readers, scale).await,
            Self::Burst => burst::measure(site, contender, scale).await,
            Self::Documents => documents::measure(site, contender, scale).await,
            Self::Idle => idle::measure(site, contender, scale).await,
            Self::Ingest => ingest::measure(site, contender, scale).await,
            Self::Rejoin => rejoin::measure(site, contender, scale).await,
            Self::Slow => slow::measure(site, contender, scale).await,
            Self::Cluster(relays, traffic) => {
                cluster::measure(site, contender, relays, traffic, scale).await
            }
        }
    }
}

/// A writer whose every update appends a marker, a numbered word that identifies the update, to its text.
struct Author {
    copy: Copy,
    length: usize,
}

impl Author {
    fn new(contender: Contender, replica: u64) -> Self {
        Self {
            copy: Copy::new(contender, replica),
            length: 0,
        }
    }

    fn write(&mut self, number: u32, filler: &str) -> Result<Update> {
        let word = marker::word(number) + filler;
        let update = self.copy.insert(self.length, &word)?;
        self.length += word.len();
        Ok(update)
    }

    fn write_all(&mut self, numbers: std::ops::Range<u32>) -> Result<Vec<Update>> {
        numbers.map(|number| self.write(number, "")).collect()
    }
}

/// Sends each message at its scheduled time, round-robin over the connections. With one connection, all messages that
/// are due are sent in a single socket write.
async fn send_when_due(outgoing: &[Outgoing], messages: &[Vec<u8>], due: &[Instant]) -> Result<()> {
    let mut next = 0;
    while next < messages.len() {
        sleep_until(due[next].into()).await;
        let now = Instant::now();
        if let [only] = outgoing {
            let upto = due.partition_point(|due| *due <= now).max(next + 1);
            only.send(&messages[next..upto]).await?;
            next = upto;
        } else {
            while next < messages.len() && due[next] <= now {
                outgoing[next % outgoing.len()]
                    .send(&messages[next..=next])
                    .await?;
                next += 1;
            }
        }
    }
    Ok(())
}

/// Returns `count` evenly spaced send times, starting 20 ms from now.
fn moments(count: usize, per_second: f64) -> Vec<Instant> {
    let first = Instant::now() + Duration::from_millis(20);
    let at = |number| first + Duration::from_secs_f64(f64::from(number) / per_second);
    (0..count as u32).map(at).collect()
}

/// Sorts latencies in microseconds, and returns a percentile in milliseconds.
fn percentile(micros: &mut [u32], percent: usize) -> f64 {
    if micros.is_empty() {
        return f64::NAN;
    }
    micros.sort_unstable();
    f64::from(micros[(micros.len() - 1) * percent / 100]) / 1000.0
}

fn per_100k(cpu: Duration, deliveries: usize) -> f64 {
    cpu.as_secs_f64() / deliveries as f64 * 100_000.0
}

/// Connects `count` readers. The first one's text is verified.
async fn add_readers(crowd: &mut Crowd, server: &Server, room: &str, count: usize) -> Result<()> {
    for number in 0..count {
        let (client, changes) = Client::join(server, room, 1000 + number as u64).await?;
        crowd.add_reader(client, (number == 0).then_some(changes), 0..0);
    }
    Ok(())
}

/// How many acknowledgements to wait for.
fn saves(contender: Contender, updates: usize) -> u64 {
    if contender.acknowledges() {
        updates as u64
    } else {
        0
    }
}
