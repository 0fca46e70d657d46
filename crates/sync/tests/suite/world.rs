//! A deterministic simulation of hosts, the connections between them and the clock, driven by a
//! seed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use driftwood_sync::{
    Channel, Config, DocumentName, ErrorCode, Frame, Input, Level, LinkId, LinkKind, Node, Output,
    Role, Time,
};

use crate::host::{Effect, Host};
use crate::random::Random;

/// The tags (first bytes) of the frames that may be delivered twice.
const REPEATABLE: [u8; 4] = [0x04, 0x05, 0x06, 0x0a];

/// The tags of `Delta`, and of `Next`, which is a delta without its header.
const DELTA: u8 = 0x04;
const NEXT: u8 = 0x15;

/// A pair of hosts that should be connected. `World::connect_all` opens a connection for each route that has none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Route {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) kinds: (LinkKind, LinkKind),
}

/// The frames in flight in one direction of a connection. Each document can have its own stream (a *lane*), as in QUIC.
#[derive(Default)]
struct Queue {
    /// The frames on the connection's main stream, as opposed to a per-document stream.
    common: VecDeque<Frame>,
    /// On a bandwidth-limited connection, the bytes of the first frame in `common` that have been transmitted so far.
    carried: usize,
    pushed: u64,
    taken: u64,
    /// The per-document streams. Each frame is paired with the number of main-stream (`common`) frames that must be
    /// delivered before it.
    lanes: BTreeMap<Channel, VecDeque<(u64, Frame)>>,
}

impl Queue {
    fn push(&mut self, channel: Option<Channel>, frame: Frame) {
        let Some(channel) = channel else {
            self.pushed += 1;
            return self.common.push_back(frame);
        };
        let lane = self.lanes.entry(channel).or_default();
        lane.push_back((self.pushed, frame));
    }

    fn is_empty(&self) -> bool {
        self.common.is_empty() && self.lanes.is_empty()
    }

    /// Takes the next frame of a random stream: the main stream, or a per-document stream that is not waiting for the main one.
    fn pop(&mut self, random: &mut Random) -> Option<Frame> {
        let common = (!self.common.is_empty()).then_some(None);
        let ready = |(&channel, lane): (&Channel, &VecDeque<(u64, Frame)>)| {
            (lane[0].0 <= self.taken).then_some(Some(channel))
        };
        let lanes = self.lanes.iter().filter_map(ready);
        let ready: Vec<Option<Channel>> = common.into_iter().chain(lanes).collect();
        let Some(channel) = *(!ready.is_empty()).then(|| random.pick(&ready))? else {
            self.taken += 1;
            return self.common.pop_front();
        };
        let lane = self.lanes.get_mut(&channel)?;
        let frame = lane.pop_front().map(|(_, frame)| frame);
        if lane.is_empty() {
            self.lanes.remove(&channel);
        }
        frame
    }
}

/// A connection. Both ends use the same `LinkId` for it.
struct Wire {
    route: Route,
    /// The frames in flight to `route.to`, and to `route.from`.
    queues: [Queue; 2],
    /// Whether the node at each end has closed the connection.
    closed: [bool; 2],
}

impl Wire {
    fn end(&self, side: usize) -> usize {
        [self.route.to, self.route.from][side]
    }
}

pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) hosts: Vec<Host>,
    pub(crate) routes: Vec<Route>,
    pub(crate) random: Random,
    /// Adjusts the configuration of every host that is added afterwards.
    pub(crate) setup: fn(&mut Config),
    /// Whether relays require authentication.
    pub(crate) guarded: bool,
    /// Whether each document has its own stream, as over QUIC, so that frames of different
    /// documents can be reordered.
    pub(crate) lanes: bool,
    wires: BTreeMap<LinkId, Wire>,
    last_number: u64,
    /// The number of delivered frames, by message tag. A `Next` message (a delta without its header) counts as `Delta`,
    /// and a compressed message as its content.
    pub(crate) delivered: BTreeMap<u8, usize>,
    /// The total size of the delivered deltas, with a header (`Delta`) or without (`Next`).
    pub(crate) delta_bytes: usize,
    /// The bytes of all delivered frames.
    pub(crate) bytes: usize,
    pub(crate) closes: Vec<(u16, ErrorCode)>,
}

pub(crate) fn name(text: &str) -> DocumentName {
    DocumentName::new(text).unwrap()
}

/// Chooses the size of a test: `full` if `DRIFTWOOD_FULL_SCALE=1` is set, and `default` otherwise.
pub(crate) fn scaled(default: usize, full: usize) -> usize {
    #[allow(
        clippy::disallowed_methods,
        reason = "only the size of the test depends on it"
    )]
    let is_full = std::env::var("DRIFTWOOD_FULL_SCALE").is_ok_and(|it| it == "1");
    if is_full { full } else { default }
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Time::from_millis(1_700_000_000_000),
            hosts: Vec::new(),
            routes: Vec::new(),
            random: Random::new(seed),
            setup: |_| {},
            guarded: false,
            lanes: false,
            wires: BTreeMap::new(),
            last_number: 0,
            delivered: BTreeMap::new(),
            delta_bytes: 0,
            bytes: 0,
            closes: Vec::new(),
        }
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(crate) fn add(&mut self, role: Role, config: impl FnOnce(&mut Config)) -> usize {
        let (number, setup, guarded) = (self.number(), self.setup, self.guarded);
        let config = |all: &mut Config| {
            setup(all);
            all.guarded = guarded && role == Role::Relay;
            let name = if role == Role::Relay {
                "relay"
            } else {
                "person"
            };
            all.token = Some(format!("{name}-{number}").into_bytes());
            config(all);
        };
        self.hosts.push(Host::new(role, number, config));
        self.hosts.len() - 1
    }

    pub(crate) fn relay(&mut self) -> usize {
        self.add(Role::Relay, |_| {})
    }

    /// Adds a client of these relays, with this document open.
    pub(crate) fn client(&mut self, relays: &[usize], document: &str) -> usize {
        let client = self.add(Role::Client, |_| {});
        for &relay in relays {
            self.route(client, relay, (LinkKind::Up, LinkKind::Down));
        }
        self.open(client, document);
        client
    }

    pub(crate) fn route(&mut self, from: usize, to: usize, kinds: (LinkKind, LinkKind)) {
        self.routes.push(Route { from, to, kinds });
    }

    pub(crate) fn open(&mut self, host: usize, document: &str) {
        let effects = self.hosts[host].open(self.now, &name(document));
        self.apply(host, effects);
    }

    pub(crate) fn input(&mut self, host: usize, input: Input) {
        let effects = self.hosts[host].handle(self.now, input);
        self.apply(host, effects);
    }

    /// Calls a method of a host's node and carries out its outputs.
    pub(crate) fn call(&mut self, host: usize, call: impl FnOnce(&mut Node, Time) -> Vec<Output>) {
        let outputs = call(&mut self.hosts[host].node, self.now);
        let effects = self.hosts[host].drain(self.now, outputs);
        self.apply(host, effects);
    }

    /// Inserts `text` at the start of the document's text.
    pub(crate) fn type_text(&mut self, host: usize, document: &str, text: &str) {
        let document = name(document);
        let effects = self.hosts[host].edit(self.now, &document, |edit| {
            edit.text("body").insert(0, text).unwrap();
        });
        self.apply(host, effects);
    }

    pub(crate) fn text(&self, host: usize, document: &str) -> String {
        self.hosts[host].docs[&name(document)]
            .text("body")
            .to_string()
    }

    /// Returns the sequence number of a client's latest own change to a document.
    pub(crate) fn made(&self, client: usize, document: &str) -> u64 {
        let host = &self.hosts[client];
        host.docs[&name(document)].version().get(host.replica)
    }

    /// Returns the highest sequence number of `client`'s own changes that `host` considers saved at the durability `level`.
    pub(crate) fn saved(&self, client: usize, host: usize, document: &str, level: Level) -> u64 {
        let own = self.hosts[client].replica;
        self.hosts[host].node.saved(&name(document), level).get(own)
    }

    /// Runs one of the host's pending jobs, such as a flush or a load, if it has any.
    pub(crate) fn work(&mut self, host: usize) {
        if !self.hosts[host].jobs.is_empty() {
            let effects = self.hosts[host].work(self.now, &mut self.random);
            self.apply(host, effects);
        }
    }

    pub(crate) fn apply(&mut self, host: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(link, channel, frame) => {
                    let channel = channel.filter(|_| self.lanes);
                    if let Some(wire) = self.wires.get_mut(&link) {
                        let side = usize::from(wire.end(0) == host);
                        wire.queues[side].push(channel, frame);
                    }
                }
                Effect::Close(link, code, reason) => {
                    self.closes.push((code, reason));
                    if let Some(wire) = self.wires.get_mut(&link) {
                        let side = usize::from(wire.end(0) != host);
                        wire.closed[side] = true;
                        // Frames in flight to the closing end are dropped.
                        wire.queues[side] = Queue::default();
                    }
                }
            }
        }
    }

    pub(crate) fn link_between(&self, a: usize, b: usize) -> Option<LinkId> {
        let joins =
            |route: &Route| (route.from, route.to) == (a, b) || (route.from, route.to) == (b, a);
        self.wires
            .iter()
            .find(|(_, wire)| joins(&wire.route))
            .map(|(&link, _)| link)
    }

    pub(crate) fn links(&self) -> Vec<LinkId> {
        self.wires.keys().copied().collect()
    }

    /// Opens a connection for every configured pair of hosts (`Route`) that is not connected.
    pub(crate) fn connect_all(&mut self) {
        for route in self.routes.clone() {
            self.connect(route);
        }
    }

    pub(crate) fn connect(&mut self, route: Route) {
        if self.wires.values().any(|wire| wire.route == route) {
            return;
        }
        let link = LinkId(self.number());
        let wire = Wire {
            route,
            queues: Default::default(),
            closed: [false; 2],
        };
        self.wires.insert(link, wire);
        self.input(
            route.from,
            Input::Connected {
                link,
                kind: route.kinds.0,
            },
        );
        self.input(
            route.to,
            Input::Connected {
                link,
                kind: route.kinds.1,
            },
        );
    }

    /// Breaks a connection and notifies both ends. Frames in flight are lost.
    pub(crate) fn cut(&mut self, link: LinkId) {
        if let Some(wire) = self.wires.remove(&link) {
            self.input(wire.route.from, Input::Disconnected { link });
            self.input(wire.route.to, Input::Disconnected { link });
        }
    }

    /// Breaks a connection and notifies only the host that opened it.
    pub(crate) fn lose(&mut self, link: LinkId) {
        if let Some(wire) = self.wires.remove(&link) {
            self.input(wire.route.from, Input::Disconnected { link });
        }
    }

    /// Breaks a connection without notifying either end.
    pub(crate) fn sever(&mut self, link: LinkId) {
        self.wires.remove(&link);
    }

    pub(crate) fn crash(&mut self, host: usize) {
        for link in self.links() {
            let route = self.wires[&link].route;
            if route.from == host || route.to == host {
                self.cut(link);
            }
        }
        let number = self.number() + (1 << 32);
        self.hosts[host].crash(self.now, number, &mut self.random);
    }

    /// Delivers the next frame of a random connection. Returns false if there is nothing to deliver.
    pub(crate) fn deliver(&mut self, duplicates: bool) -> bool {
        let mut full = Vec::new();
        for (&link, wire) in &self.wires {
            for side in 0..2 {
                if !wire.queues[side].is_empty() || wire.closed[1 - side] {
                    full.push((link, side));
                }
            }
        }
        if full.is_empty() {
            return false;
        }
        let &(link, side) = self.random.pick(&full);
        self.deliver_on(link, side, duplicates);
        true
    }

    /// Runs for `seconds`, with each connection limited to `rate` bytes per second in each direction.
    pub(crate) fn trickle(&mut self, rate: usize, seconds: usize) {
        const TICKS: usize = 10;
        for _ in 0..seconds * TICKS {
            self.pass(Duration::from_secs(1) / TICKS as u32);
            for host in 0..self.hosts.len() {
                while !self.hosts[host].jobs.is_empty() {
                    self.work(host);
                }
            }
            for (link, side) in self.links().into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
                let mut more = rate / TICKS;
                while let Some(wire) = self.wires.get_mut(&link) {
                    let queue = &mut wire.queues[side];
                    let next = queue.common.front().map(|frame| frame.len());
                    queue.carried += std::mem::take(&mut more);
                    match next {
                        Some(len) if len > queue.carried => break,
                        Some(len) => queue.carried -= len,
                        None if wire.closed[1 - side] => {}
                        None => {
                            queue.carried = 0;
                            break;
                        }
                    }
                    self.deliver_on(link, side, false);
                }
            }
        }
    }

    fn deliver_on(&mut self, link: LinkId, side: usize, duplicates: bool) {
        let wire = self.wires.get_mut(&link).unwrap();
        let end = wire.end(side);
        let Some(frame) = wire.queues[side].pop(&mut self.random) else {
            return self.cut(link);
        };
        let tag = match driftwood_sync::decompress(&frame) {
            Ok(Some(plain)) => plain[0],
            _ if frame[0] == NEXT => DELTA,
            _ => frame[0],
        };
        *self.delivered.entry(tag).or_default() += 1;
        self.bytes += frame.len();
        self.delta_bytes += if tag == DELTA { frame.len() } else { 0 };
        let twice = duplicates && REPEATABLE.contains(&frame[0]) && self.random.one_in(8);
        for _ in 0..=usize::from(twice) {
            self.input(
                end,
                Input::Received {
                    link,
                    bytes: frame.to_vec(),
                },
            );
        }
    }

    /// Advances the clock, and ticks every host whose deadline is due.
    pub(crate) fn pass(&mut self, duration: Duration) {
        self.now = self.now + duration;
        for host in 0..self.hosts.len() {
            if self.hosts[host]
                .node
                .next_deadline()
                .is_some_and(|at| at <= self.now)
            {
                self.input(host, Input::Tick);
            }
        }
    }

    /// Runs until no frame is in flight and no job is pending. The clock does not advance.
    pub(crate) fn settle(&mut self) {
        for step in 0.. {
            assert!(step < 200_000, "the world does not settle");
            let busy: Vec<usize> = (0..self.hosts.len())
                .filter(|&host| !self.hosts[host].jobs.is_empty())
                .collect();
            if !busy.is_empty() && self.random.one_in(2) {
                let host = *self.random.pick(&busy);
                self.work(host);
            } else if !self.deliver(false) && busy.is_empty() {
                return;
            }
        }
    }

    /// Runs the simulation for `duration`: delivers all frames, runs all jobs, and ticks each host at its deadlines.
    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            self.settle();
            let deadlines = self
                .hosts
                .iter()
                .filter_map(|host| host.node.next_deadline());
            match deadlines.min() {
                Some(at) if at <= end => {
                    self.pass(at.since(self.now).max(Duration::from_millis(1)));
                }
                _ => break,
            }
        }
        self.now = self.now.max(end);
    }

    /// Asserts that every change reported to a client as saved is flushed where its `Level` requires: on the client's
    /// disk, on one relay, or on two relays.
    pub(crate) fn check_saved(&self) {
        for client in self.hosts.iter().filter(|host| host.role == Role::Client) {
            for ((document, level), version) in &client.saved {
                for Host { node, .. } in &self.hosts {
                    let saved = node.saved(document, *level);
                    let unsaved = node.unsaved(document, *level, version);
                    assert_eq!(
                        unsaved,
                        version.difference(&saved).collect(),
                        "`unsaved` agrees with `saved`"
                    );
                }
                let relays = match level {
                    Level::Local => {
                        assert!(client.durable(document).includes(version), "local");
                        continue;
                    }
                    Level::Relay => 1,
                    Level::Replicated => 2,
                };
                let disks = self.hosts.iter().filter(|host| host.role == Role::Relay);
                let disks: Vec<_> = disks.map(|relay| relay.durable(document)).collect();
                for (replica, seq) in version.iter() {
                    let holding = disks.iter().filter(|disk| disk.get(replica) >= seq).count();
                    assert!(
                        holding >= relays,
                        "{level:?}: {replica} {seq} is on {holding} disks"
                    );
                }
            }
        }
    }

    /// Asserts that all relays, and all clients with the document open, have flushed the same
    /// version and content.
    pub(crate) fn check_converged(&self, document: &str) {
        let document = name(document);
        let holders: Vec<&Host> = self
            .hosts
            .iter()
            .filter(|host| host.role == Role::Relay || host.docs.contains_key(&document))
            .collect();
        let first = holders[0];
        for (at, host) in holders.iter().enumerate() {
            let version = host.node.version(&document).cloned().unwrap_or_default();
            let expected = first.node.version(&document).cloned().unwrap_or_default();
            assert_eq!(version, expected, "host {at} of {document}");
            assert_eq!(host.durable(&document), expected, "durable on host {at}");
            assert_eq!(
                host.canonical(&document),
                first.canonical(&document),
                "content of {at}"
            );
        }
    }
}
