//! A benchmark client, and a group of clients whose deliveries are recorded.

use crate::dialect::{Dialect, Heard, Saved, Update};
use crate::document::{Copy, readable};
use crate::marker::{self, Bits};
use crate::server::Server;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

use crate::contender::Contender;
use crate::socket::{Incoming, Outgoing, connect};

/// The time limit for joining a document.
const JOIN_TIME_MAX: Duration = Duration::from_secs(30);

/// One client with one document.
pub struct Client {
    dialect: Box<dyn Dialect>,
    incoming: Incoming,
    outgoing: Outgoing,
    /// Changes that the server lacks, to be sent when it asks for them.
    offer: Option<Bytes>,
    /// The bytes of changes received.
    pub bytes: u64,
}

impl Client {
    /// Connects and opens a document at the encoded version `held`. `offer` holds changes that the server may lack.
    pub async fn open(
        server: &Server,
        room: &str,
        replica: u64,
        held: &[u8],
        offer: Option<Bytes>,
    ) -> Result<Self> {
        let dialect = server.contender().dialect(room, replica);
        let (incoming, outgoing) = connect(server.address(), &dialect.path()).await?;
        let join = dialect.join(held);
        if !join.is_empty() {
            outgoing.send(&join).await?;
        }
        Ok(Self {
            dialect,
            incoming,
            outgoing,
            offer,
            bytes: 0,
        })
    }

    /// Joins with an empty document and waits for the initial sync. Also returns the changes received until then.
    pub async fn join(server: &Server, room: &str, replica: u64) -> Result<(Self, Vec<Bytes>)> {
        let held = Copy::nothing_held(server.contender());
        let mut client = Self::open(server, room, replica, &held, None).await?;
        let mut changes = Vec::new();
        let joining = async {
            loop {
                let heard = client.hear().await?.context("closed while joining")?;
                changes.extend(heard.change);
                if heard.joined {
                    return anyhow::Ok(());
                }
            }
        };
        timeout(JOIN_TIME_MAX, joining)
            .await
            .context("cannot come in")??;
        Ok((client, changes))
    }

    /// Receives the next message and sends any replies. Returns `None` once the server has closed the connection.
    pub async fn hear(&mut self) -> Result<Option<Heard>> {
        let Some(message) = self.incoming.next().await? else {
            return Ok(None);
        };
        let mut heard = self.dialect.hear(message)?;
        self.bytes += heard.change.as_ref().map_or(0, |bytes| bytes.len() as u64);
        if heard.asks {
            let offer = self.offer.take();
            heard.answers.extend(self.dialect.offer(offer.as_deref()));
        }
        if !heard.answers.is_empty() {
            self.outgoing.send(&heard.answers).await?;
        }
        Ok(Some(heard))
    }

    /// The arrival time of the last message.
    pub fn arrived(&self) -> Instant {
        self.incoming.arrived
    }

    /// Encodes updates as messages of the server's protocol.
    pub fn messages(&self, updates: &[Update]) -> Vec<Vec<u8>> {
        let message = |update: &Update| self.dialect.change(&update.bytes);
        updates.iter().map(message).collect()
    }

    /// Encodes the message that sets this client's presence to `state`.
    pub fn presence(&self, client: u64, count: u64, state: &str) -> Result<Vec<u8>> {
        let message = self.dialect.presence(client, count, state);
        message.context("this protocol has no presence")
    }

    /// Returns a handle for sending on this connection.
    pub fn outgoing(&self) -> Outgoing {
        self.outgoing.clone()
    }
}

/// The measurements that all clients of a [`Crowd`] (a group of benchmark clients) record together.
#[derive(Default)]
pub struct Seen {
    /// The scheduled send time of each update, indexed by the number that the update inserts into the text (its marker).
    pub due: Vec<Instant>,
    /// The time from the scheduled send to each delivery, in microseconds.
    pub latencies: Vec<u32>,
    /// The time from the scheduled send to each acknowledgement, in microseconds.
    pub save_latencies: Vec<u32>,
    /// The time of the last delivery.
    pub last: Option<Instant>,
    /// The number of the first update in the writers' last round of sends. `finals` counts the deliveries of that update and
    /// all later ones.
    pub final_from: Option<u32>,
    pub finals: usize,
    /// The number of acknowledged updates.
    pub saved: u64,
    /// The bytes of changes received.
    pub bytes: u64,
    /// The first error that any client encountered.
    pub broken: Option<String>,
    /// The changes received by each reader whose text is verified.
    pub kept: HashMap<usize, Vec<Bytes>>,
    /// A cache of the markers (update numbers) found in each large change, so that each change is decompressed only once.
    known: HashMap<Bytes, Rc<[u32]>>,
}

/// A group of clients, each receiving in its own task.
pub struct Crowd {
    contender: Contender,
    seen: Rc<RefCell<Seen>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Crowd {
    pub fn new(contender: Contender) -> Self {
        Self {
            contender,
            seen: Rc::default(),
            tasks: Vec::new(),
        }
    }

    /// Borrows the measurements. Do not hold the result across an `await`.
    pub fn seen(&self) -> std::cell::RefMut<'_, Seen> {
        self.seen.borrow_mut()
    }

    /// Starts a task that records the updates that `client` receives. To verify its text later, pass the changes
    /// received so far as `check`. `own` holds the numbers of the client's own updates, which some servers echo and
    /// which do not count as deliveries.
    pub fn add_reader(
        &mut self,
        client: Client,
        check: Option<Vec<Bytes>>,
        own: std::ops::Range<u32>,
    ) {
        let number = self.tasks.len();
        if let Some(so_far) = check {
            self.seen().kept.insert(number, so_far);
        }
        let mut mine = Bits::default();
        for marker in own {
            mine.insert(marker);
        }
        let (seen, contender) = (Rc::clone(&self.seen), self.contender);
        self.spawn(async move { read(client, number, contender, mine, &seen).await });
    }

    /// Starts a task that records a writer's acknowledgements. For each update, `upto` holds the writer's sequence
    /// number after it ([`Update::upto`]) and the update's number (its marker).
    pub fn add_author(&mut self, client: Client, upto: Vec<(u64, u32)>) {
        let seen = Rc::clone(&self.seen);
        self.spawn(async move { hear_saved(client, upto, &seen).await });
    }

    fn spawn(&mut self, listen: impl std::future::Future<Output = Result<()>> + 'static) {
        let seen = Rc::clone(&self.seen);
        self.tasks.push(spawn_local(async move {
            if let Err(error) = listen.await {
                seen.borrow_mut().broken.get_or_insert(format!("{error:#}"));
            }
        }));
    }

    /// Waits for the given numbers of deliveries and acknowledged updates.
    pub async fn wait(&self, deliveries: u64, saved: u64, at_most: Duration) -> Result<()> {
        let begun = Instant::now();
        loop {
            {
                let seen = self.seen.borrow();
                if let Some(reason) = &seen.broken {
                    bail!("{reason}");
                }
                let count = seen.latencies.len() as u64;
                if count >= deliveries && seen.saved >= saved {
                    ensure!(count == deliveries, "{count} deliveries of {deliveries}");
                    return Ok(());
                }
                ensure!(
                    begun.elapsed() < at_most,
                    "{} of {deliveries} deliveries missing, {} of {saved} not saved",
                    deliveries - count.min(deliveries),
                    saved - seen.saved.min(saved),
                );
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Checks that each reader selected for verification ends up with `text`, after merging `base` and the changes it received.
    pub fn check(&self, text: &str, base: &[Bytes]) -> Result<()> {
        for changes in self.seen.borrow().kept.values() {
            check(self.contender, base.iter().chain(changes), text)?;
        }
        Ok(())
    }
}

/// Checks that merging `changes` produces `text`.
pub fn check<'a>(
    contender: Contender,
    changes: impl Iterator<Item = &'a Bytes>,
    text: &str,
) -> Result<()> {
    let mut copy = Copy::new(contender, 1 << 40);
    for change in changes {
        copy.merge(change)?;
    }
    let shown = copy.text();
    ensure!(
        shown == text,
        "a reader sees another text: {} bytes, not {}",
        shown.len(),
        text.len()
    );
    Ok(())
}

async fn read(
    mut client: Client,
    number: usize,
    contender: Contender,
    mut mine: Bits,
    seen: &RefCell<Seen>,
) -> Result<()> {
    while let Some(heard) = client.hear().await? {
        for marker in heard.presence.iter().flat_map(|state| marker::find(state)) {
            seen.borrow_mut().saw(marker, &mut mine, client.arrived());
        }
        let Some(change) = heard.change else { continue };
        let mut seen = seen.borrow_mut();
        seen.note(contender, &change, &mut mine, client.arrived())?;
        if let Some(kept) = seen.kept.get_mut(&number) {
            kept.push(change);
        }
    }
    bail!("the server closed the connection")
}

impl Seen {
    fn note(
        &mut self,
        contender: Contender,
        change: &Bytes,
        mine: &mut Bits,
        arrived: Instant,
    ) -> Result<()> {
        self.bytes += change.len() as u64;
        if change.len() < 256 {
            for marker in marker::find(&readable(contender, change)?) {
                self.saw(marker, mine, arrived);
            }
            return Ok(());
        }
        let known = self.known.get(change).map(Rc::clone);
        let markers = if let Some(markers) = known {
            markers
        } else {
            let markers: Rc<[u32]> = marker::find(&readable(contender, change)?).collect();
            self.known.insert(change.clone(), Rc::clone(&markers));
            markers
        };
        for &marker in &*markers {
            self.saw(marker, mine, arrived);
        }
        Ok(())
    }

    fn saw(&mut self, marker: u32, mine: &mut Bits, arrived: Instant) {
        let Some(due) = self.due.get(marker as usize) else {
            return;
        };
        if mine.insert(marker) {
            let late = arrived.saturating_duration_since(*due);
            self.latencies.push(late.as_micros() as u32);
            self.last = Some(arrived);
            self.finals += usize::from(self.final_from.is_some_and(|from| marker >= from));
        }
    }
}

async fn hear_saved(mut client: Client, upto: Vec<(u64, u32)>, seen: &RefCell<Seen>) -> Result<()> {
    let mut told = 0;
    while let Some(heard) = client.hear().await? {
        let Some(saved) = heard.saved else { continue };
        let now_told = match saved {
            Saved::Messages(count) => (count as usize).min(upto.len()),
            Saved::Upto(seq) => upto.partition_point(|(upto, _)| *upto <= seq),
        };
        let mut seen = seen.borrow_mut();
        for (_, marker) in upto.iter().take(now_told).skip(told) {
            if let Some(due) = seen.due.get(*marker as usize) {
                let late = client.arrived().saturating_duration_since(*due);
                seen.save_latencies.push(late.as_micros() as u32);
            }
            seen.saved += 1;
        }
        told = told.max(now_told);
    }
    bail!("the server closed the author's connection")
}
