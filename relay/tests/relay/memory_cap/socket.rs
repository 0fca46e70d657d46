//! A minimal WebSocket client that multiplexes logical connections (sublinks) on one socket and counts the relay's replies.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_sync::{Channel, Control, ErrorCode, ListingStatus, Message, Part, WorkspaceMessage};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::hostile::{Hostile, frame, hello, long, read_frame};
use crate::support::soon;

const ATTACH: u8 = 0x80;
const CARRY: u8 = 0x81;
const DETACH: u8 = 0x82;

pub(super) const SUBLINKS_MAX: usize = 64;
pub(super) const PART_BYTES: usize = 64 << 10;

/// The interval between keep-alive messages. It is shorter than the relay's heartbeat interval.
const KEEP_ALIVE: Duration = Duration::from_secs(8);

/// Counts of the messages that the relay has sent on one logical connection.
#[derive(Clone, Debug, Default)]
pub(super) struct Replies {
    pub(super) opens: usize,
    pub(super) acks: usize,
    pub(super) acknowledged: VersionVector,
    /// The number of `Delta` and `Part` messages received.
    pub(super) deltas: usize,
    pub(super) wants: usize,
    pub(super) gaps: usize,
    pub(super) presences: usize,
    pub(super) listings: usize,
    pub(super) refused_listings: usize,
    /// For each error code received: the code, how often it arrived, and the `value` field of its latest `Error` message.
    pub(super) errors: Vec<(ErrorCode, usize, u64)>,
    pub(super) is_closed: bool,
    pong: u64,
}

impl Replies {
    pub(super) fn count(&self, code: ErrorCode) -> usize {
        self.errors
            .iter()
            .find(|it| it.0 == code)
            .map_or(0, |it| it.1)
    }

    pub(super) fn names_limit(&self, code: ErrorCode, limit: usize) -> bool {
        self.errors
            .iter()
            .any(|it| (it.0, it.2) == (code, limit as u64))
    }

    fn note(&mut self, bytes: &[u8]) {
        if Control::decode(bytes).expect("a valid message").is_some() {
            return;
        }
        let plain = driftwood_sync::decompress(bytes).expect("a valid message");
        let bytes = plain.as_deref().unwrap_or(bytes);
        if let Some(message) = WorkspaceMessage::decode(bytes).expect("a valid message") {
            if let WorkspaceMessage::Listing { status, .. } = message {
                self.listings += usize::from(status == ListingStatus::Complete);
                self.refused_listings += usize::from(status == ListingStatus::TooMany);
            }
            return;
        }
        match Message::decode(bytes).expect("a valid message") {
            Message::Open { .. } => self.opens += 1,
            Message::Ack { version, .. } => {
                self.acks += 1;
                self.acknowledged.merge(&version);
            }
            Message::Delta { .. } | Message::Next { .. } | Message::Part(_) => self.deltas += 1,
            Message::Want { .. } => self.wants += 1,
            Message::Gap { .. } => self.gaps += 1,
            Message::Presence { .. } => self.presences += 1,
            Message::Pong { number } => self.pong = number,
            Message::Error { code, value, .. } => {
                let count = self.count(code) + 1;
                self.errors.retain(|it| it.0 != code);
                self.errors.push((code, count, value));
            }
            _ => {}
        }
    }
}

/// The replies for each logical connection on a socket, by its number. Number 0 is the socket's main connection.
type Inbox = BTreeMap<u16, Replies>;

struct Shared {
    outgoing: mpsc::UnboundedSender<Vec<u8>>,
    inbox: watch::Sender<Inbox>,
    is_reading: watch::Sender<bool>,
    last_sublink: AtomicU16,
}

/// A logical connection to the relay. Several can share a socket, which closes when all of them are dropped.
#[derive(Clone)]
pub(super) struct Link {
    number: u16,
    shared: Arc<Shared>,
    _tasks: Arc<JoinSet<()>>,
}

impl Link {
    /// Connects and sends `Hello`.
    pub(super) async fn connect(relay: SocketAddr, token: &str) -> Self {
        let stream = Hostile::upgraded(relay, Ipv4Addr::LOCALHOST).await;
        let (read, write) = stream.into_stream().into_split();
        let (outgoing, frames) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            outgoing,
            inbox: watch::Sender::new([(0, Replies::default())].into()),
            is_reading: watch::Sender::new(true),
            last_sublink: AtomicU16::new(0),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shared).read(read));
        tasks.spawn(Arc::clone(&shared).keep_alive());
        tasks.spawn(write_frames(write, frames));
        let link = Self {
            number: 0,
            shared,
            _tasks: Arc::new(tasks),
        };
        link.log_in(token);
        link
    }

    /// Logs in on `count` logical connections, multiplexed on as few sockets as possible.
    pub(super) async fn many(relay: SocketAddr, token: &str, count: usize) -> Vec<Self> {
        let mut links = Vec::new();
        while links.len() < count {
            let socket = Self::connect(relay, token).await;
            let more = SUBLINKS_MAX.min(count - links.len());
            links.extend((0..more).map(|_| socket.attach(token)));
        }
        settle(&links).await;
        assert_eq!(
            total(&links, |it| it.errors.len()),
            0,
            "a login was refused"
        );
        links
    }

    /// Opens another logical connection on the same socket, and sends `Hello` on it.
    pub(super) fn attach(&self, token: &str) -> Self {
        let number = self.shared.last_sublink.fetch_add(1, Ordering::Relaxed) + 1;
        self.shared
            .inbox
            .send_modify(|inbox| drop(inbox.insert(number, Replies::default())));
        self.shared.send_tagged(ATTACH, number, &[]);
        let link = Self {
            number,
            ..self.clone()
        };
        link.log_in(token);
        link
    }

    fn log_in(&self, token: &str) {
        self.say(&hello(Some(token)));
    }

    pub(super) fn send(&self, message: &[u8]) {
        self.shared.send(self.number, message);
    }

    pub(super) fn say(&self, message: &Message) {
        self.send(&message.encode());
    }

    /// Sends a delta in parts, without waiting for the relay to ask for them.
    pub(super) fn upload(&self, channel: Channel, delta: &[u8]) {
        let fnv1a = |hash: u64, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let hash = delta.iter().fold(0xcbf2_9ce4_8422_2325, fnv1a);
        for (number, bytes) in delta.chunks(PART_BYTES).enumerate() {
            self.say(&Message::Part(Part {
                channel,
                hash,
                total: delta.len() as u64,
                offset: (number * PART_BYTES) as u64,
                bytes: bytes.into(),
            }));
        }
    }

    pub(super) fn shut(&self, channel: Channel) {
        self.say(&Message::Shut { channel });
    }

    /// Stops or resumes reading from this link's socket.
    pub(super) fn set_reading(&self, is_reading: bool) {
        self.shared.is_reading.send_replace(is_reading);
    }

    pub(super) fn replies(&self) -> Replies {
        self.shared.inbox.borrow()[&self.number].clone()
    }

    /// Waits until the condition holds or the link has closed.
    pub(super) async fn until(&self, what: &str, condition: impl Fn(&Replies) -> bool) -> Replies {
        let mut inbox = self.shared.inbox.subscribe();
        let is_done =
            |inbox: &Inbox| inbox[&self.number].is_closed || condition(&inbox[&self.number]);
        drop(soon(what, inbox.wait_for(is_done)).await);
        self.replies()
    }
}

/// Waits until the relay has handled everything that these links have sent.
pub(super) async fn settle(links: &[Link]) {
    let ping = |link: &Link| {
        let number = link.replies().pong + 1;
        link.say(&Message::Ping { number });
        number
    };
    let numbers: Vec<u64> = links.iter().map(ping).collect();
    for (link, number) in links.iter().zip(numbers) {
        link.until("a pong", |it| it.pong == number).await;
    }
}

pub(super) fn total(links: &[Link], count: impl Fn(&Replies) -> usize) -> usize {
    links.iter().map(|link| count(&link.replies())).sum()
}

impl Shared {
    fn send(&self, number: u16, message: &[u8]) {
        match number {
            0 => self.send_frame(message),
            _ => self.send_tagged(CARRY, number, message),
        }
    }

    fn send_tagged(&self, tag: u8, number: u16, message: &[u8]) {
        self.send_frame(&[&[tag][..], &number.to_le_bytes(), message].concat());
    }

    fn send_frame(&self, payload: &[u8]) {
        // Ignore a send error: the reading task detects a closed socket.
        let _ = self
            .outgoing
            .send(frame(0x82, &long(payload.len() as u64), payload));
    }

    /// Sends unsolicited pongs, so that the relay does not time out a connection that has stopped reading.
    async fn keep_alive(self: Arc<Self>) {
        let pong = Message::Pong { number: 0 }.encode();
        loop {
            tokio::time::sleep(KEEP_ALIVE).await;
            for (&number, _) in self.inbox.borrow().iter().filter(|(_, it)| !it.is_closed) {
                self.send(number, &pong);
            }
        }
    }

    async fn read(self: Arc<Self>, stream: OwnedReadHalf) {
        let (mut stream, mut is_reading) = (BufReader::new(stream), self.is_reading.subscribe());
        while let Some((2, payload)) = read_frame(&mut stream).await {
            let (tag, number, message) = match payload[..] {
                [tag @ (CARRY | DETACH), low, high, ref rest @ ..] => {
                    (tag, u16::from_le_bytes([low, high]), rest)
                }
                _ => (CARRY, 0, &payload[..]),
            };
            self.inbox.send_modify(|inbox| {
                let replies = inbox.get_mut(&number).expect("an attached link");
                match tag {
                    DETACH => replies.is_closed = true,
                    _ => replies.note(message),
                }
            });
            drop(is_reading.wait_for(|it| *it).await);
        }
        self.inbox
            .send_modify(|inbox| inbox.values_mut().for_each(|it| it.is_closed = true));
    }
}

async fn write_frames(mut stream: OwnedWriteHalf, mut frames: mpsc::UnboundedReceiver<Vec<u8>>) {
    let mut batch = Vec::new();
    while frames.recv_many(&mut batch, 256).await > 0 {
        if stream
            .write_all(&std::mem::take(&mut batch).concat())
            .await
            .is_err()
        {
            return;
        }
    }
}
