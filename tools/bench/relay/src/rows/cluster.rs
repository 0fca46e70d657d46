//! The cluster scenarios: several relays share one database. Each document has one writer, and its readers are assigned
//! round-robin to the relays, starting with the relay after the writer's.

use super::{
    ACK_P99, Author, LATE_MAX, P50, P99, ROWS_WRITTEN, TOTAL_CPU, Values, moments, percentile,
    send_when_due,
};
use crate::client::{Client, Crowd};
use crate::contender::Contender;
use crate::marker;
use crate::socket::Outgoing;
use crate::stack::{Cpu, Stack};
use crate::{Scale, Site};
use anyhow::{Context, Result, bail, ensure};
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long load runs before the measurement, so that Node.js has compiled its hot code and the connection pools are open.
const WARM_UP_SECONDS: usize = 2;
/// How long the benchmark keeps counting CPU time and database writes after the last message. The same period applies to every
/// server. It is needed because Hocuspocus waits two seconds after a document's last change before storing it.
const DEFERRED_WRITES: Duration = Duration::from_millis(2_500);
/// Driftwood compacts a small document after 1,024 changes. The compaction scenario sends each document slightly more.
const CHANGES_PER_COMPACTION: usize = 1_100;

/// The kind of message that the writers send.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    Changes,
    /// Document changes at a quarter of the normal message rate, so that servers gain less from batching.
    LightLoad,
    /// Document changes that are concentrated on a few documents, so that each receives enough to trigger Driftwood's
    /// compaction.
    Compaction,
    Presence,
}

impl Traffic {
    pub fn name(self) -> &'static str {
        match self {
            Self::Changes => "changes",
            Self::LightLoad => "light load",
            Self::Compaction => "compaction",
            Self::Presence => "presence",
        }
    }
}

/// The size of the load.
#[derive(Clone, Copy)]
pub struct Load {
    /// Messages per second, over all documents.
    pub rate: usize,
    pub documents: usize,
    /// Readers per document.
    pub readers: usize,
    /// The duration of the measurement, excluding the warm-up.
    pub seconds: usize,
}

impl Load {
    fn adapted_to(mut self, traffic: Traffic) -> Self {
        match traffic {
            Traffic::Changes => {}
            Traffic::LightLoad => self.rate = self.rate.div_ceil(4),
            Traffic::Compaction => {
                self.documents = (self.messages() / CHANGES_PER_COMPACTION).max(1);
            }
            // Presence causes no periodic database writes that would need averaging, so a shorter run is enough.
            Traffic::Presence => self.seconds = self.seconds.div_ceil(4),
        }
        self
    }

    /// The number of messages, including those of the warm-up.
    fn messages(self) -> usize {
        self.rate * (WARM_UP_SECONDS + self.seconds)
    }
}

pub fn about(traffic: Traffic, scale: &Scale) -> String {
    let load = scale.cluster.adapted_to(traffic);
    let messages = match traffic {
        Traffic::Presence => "presence updates",
        _ => "changes",
    };
    let readers = match load.readers {
        1 => "one reader".to_owned(),
        count => format!("{count} readers"),
    };
    format!(
        "{} documents with one writer and {readers} each, {} {messages}/s in all for {} s \
         after {WARM_UP_SECONDS} s of warm-up",
        load.documents, load.rate, load.seconds,
    )
}

pub async fn measure(
    site: &Site,
    contender: Contender,
    relays: usize,
    traffic: Traffic,
    scale: &Scale,
) -> Result<Values> {
    let load = scale.cluster.adapted_to(traffic);
    ensure!(load.messages() <= marker::COUNT, "--rate is too high");
    let warm_up = 0..load.rate * WARM_UP_SECONDS;
    let measured = warm_up.end..load.messages();

    let stack = Stack::start(site, contender, relays).await?;
    let (empty, base_memory) = (stack.postgres.writes()?, stack.relay_memory()?);
    let mut clients = Clients::join(&stack, contender, traffic, load).await?;
    for relay in &stack.relays {
        relay.quiet().await;
    }
    let joined_memory = stack.relay_memory()?;

    clients.send(warm_up).await.context("warm-up")?;
    let before = stack.cpu()?;
    clients.send(measured.clone()).await?;
    if traffic != Traffic::Presence {
        sleep(DEFERRED_WRITES).await;
    }
    let cpu = stack.cpu()?.since(before);
    let final_memory = stack.relay_memory()?;
    // The clients stay connected until here, because Hocuspocus stores a document when its last client leaves.
    let written = stack.finish().await?;

    if traffic != Traffic::Presence {
        clients.crowd.check(&clients.first_text, &[])?;
        ensure!(written.rows > empty.rows, "nothing was stored");
    }
    let mut seen = clients.crowd.seen();
    let deliveries = seen.latencies.len();
    let mut values = vec![
        (P50, percentile(&mut seen.latencies, 50)),
        (P99, percentile(&mut seen.latencies, 99)),
    ];
    if traffic == Traffic::Presence {
        let expected = measured.len() * load.readers;
        values.push(("delivered %", deliveries as f64 / expected as f64 * 100.0));
        values.extend(cpu_columns(cpu, measured.len(), deliveries));
        return Ok(values);
    }
    values.extend([
        ("ack p50 ms", percentile(&mut seen.save_latencies, 50)),
        (ACK_P99, percentile(&mut seen.save_latencies, 99)),
    ]);
    values.extend(cpu_columns(cpu, measured.len(), deliveries));
    let per_change = |total: f64| total / load.messages() as f64;
    values.extend([
        (ROWS_WRITTEN, per_change(written.rows - empty.rows)),
        (
            "WAL bytes per change",
            per_change(written.wal_bytes - empty.wal_bytes),
        ),
    ]);
    // Skip the memory per connection for compaction: it has few connections, so the relays' fixed memory would dominate.
    if traffic != Traffic::Compaction {
        let connections = load.documents * (1 + load.readers);
        let each = (joined_memory - base_memory) / connections as f64;
        values.push(("KiB per connection", each));
    }
    values.push(("relays' RSS MB", final_memory / 1024.0));
    Ok(values)
}

/// Returns the report's CPU times, in microseconds. The first is the total of all server processes per delivered message. The
/// others are each program's time per sent message.
fn cpu_columns(cpu: Cpu, sent: usize, deliveries: usize) -> [(&'static str, f64); 5] {
    let per = |time: Duration, count: usize| time.as_secs_f64() * 1e6 / count as f64;
    [
        (TOTAL_CPU, per(cpu.servers(), deliveries)),
        ("relays µs", per(cpu.relays, sent)),
        ("PostgreSQL µs", per(cpu.postgres, sent)),
        ("Redis µs", per(cpu.redis, sent)),
        ("generator µs", per(cpu.generator, sent)),
    ]
}

/// The connected clients, and the messages that the writers will send.
struct Clients {
    crowd: Crowd,
    traffic: Traffic,
    load: Load,
    writers: Vec<Outgoing>,
    /// The encoded messages. Message `n` contains the number `n` and is sent by writer `n % writers.len()`.
    messages: Vec<Vec<u8>>,
    /// The final text of the first document.
    first_text: String,
}

impl Clients {
    async fn join(
        stack: &Stack,
        contender: Contender,
        traffic: Traffic,
        load: Load,
    ) -> Result<Self> {
        let mut clients = Self {
            crowd: Crowd::new(contender),
            traffic,
            load,
            writers: Vec::new(),
            messages: vec![Vec::new(); load.messages()],
            first_text: String::new(),
        };
        for document in 0..load.documents {
            let name = format!("room{document}");
            let relay = |client: usize| &stack.relays[(document + client) % stack.relays.len()];
            let id = |client: usize| (1 + document + client * load.documents) as u64;
            for client in 1..=load.readers {
                let (reader, changes) = Client::join(relay(client), &name, id(client)).await?;
                let check = (document == 0).then_some(changes);
                clients.crowd.add_reader(reader, check, 0..0);
            }
            let (writer, _) = Client::join(relay(0), &name, id(0)).await?;
            let mut author = Author::new(contender, id(0));
            let mut upto = Vec::new();
            for number in (document..load.messages()).step_by(load.documents) {
                let marker = number as u32;
                clients.messages[number] = if traffic == Traffic::Presence {
                    writer.presence(id(0), 1 + number as u64, &cursor(marker))?
                } else {
                    let update = author.write(marker, "")?;
                    upto.push((update.upto, marker));
                    writer.messages(&[update]).remove(0)
                };
            }
            clients.writers.push(writer.outgoing());
            clients.crowd.add_author(writer, upto);
            if document == 0 {
                clients.first_text = author.copy.text();
            }
        }
        Ok(clients)
    }

    /// Sends the messages in this index range and waits for their delivery. Latencies recorded earlier are discarded.
    async fn send(&mut self, markers: Range<usize>) -> Result<()> {
        let count = markers.len();
        let due = moments(count, self.load.rate as f64);
        let last_round = count.min(self.writers.len());
        {
            let mut seen = self.crowd.seen();
            seen.due.extend(&due);
            seen.latencies.clear();
            seen.save_latencies.clear();
            (seen.saved, seen.finals) = (0, 0);
            seen.final_from = Some((markers.end - last_round) as u32);
        }
        let mut writers = self.writers.clone();
        writers.rotate_left(markers.start % self.writers.len());
        send_when_due(&writers, &self.messages[markers], &due).await?;
        let readers = self.load.readers;
        if self.traffic == Traffic::Presence {
            return self.wait_for_final_presence(last_round * readers).await;
        }
        let deliveries = (count * readers) as u64;
        self.crowd.wait(deliveries, count as u64, LATE_MAX).await
    }

    /// A server may skip a superseded presence update, but every reader must receive the last one.
    async fn wait_for_final_presence(&self, expected: usize) -> Result<()> {
        let begun = Instant::now();
        loop {
            let missing = {
                let seen = self.crowd.seen();
                if let Some(reason) = &seen.broken {
                    bail!("{reason}");
                }
                expected - seen.finals
            };
            if missing == 0 {
                return Ok(());
            }
            ensure!(
                begun.elapsed() < LATE_MAX,
                "{missing} of {expected} readers lack the last presence update"
            );
            sleep(Duration::from_millis(1)).await;
        }
    }
}

/// A presence state of typical size for an editor.
fn cursor(marker: u32) -> String {
    let position = marker::word(marker);
    format!(
        r##"{{"user":{{"name":"Ada Lovelace","color":"#30bced"}},"cursor":{{"anchor":"{position}","head":"AQIDBAUGBwg"}}}}"##
    )
}
