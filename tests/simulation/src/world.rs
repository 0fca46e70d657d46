//! The world: it advances the time, carries messages between devices and relays, and plays a story's steps.

mod files;
mod restores;
mod steps;
mod tabs;
mod visitors;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::take;

use driftwood_sync::{Control, LinkId, LinkKind, Message, Time, WorkspaceMessage};

use crate::checks::Monitor;
use crate::device::{Device, Effect, Shell};
use crate::network::{End, Network, Packet};
use crate::rng::Rng;
use crate::server::Server;
use crate::story::Story;
use crate::visitor::Visitor;

/// The time at which every story begins.
pub(crate) const START_MS: u64 = 1_800_000_000_000;

/// A run that needs more events is caught in a loop.
const EVENTS_MAX: u64 = 100_000;

/// The messages of a run.
#[derive(Default)]
pub(crate) struct Trace {
    pub(crate) digest: DefaultHasher,
    /// Whether each step and message is printed.
    pub(crate) is_printed: bool,
}

pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) devices: Vec<Device>,
    pub(crate) servers: Vec<Server>,
    visitors: Vec<Visitor>,
    pub(crate) network: Network,
    pub(crate) monitor: Monitor,
    pub(crate) trace: Trace,
    /// Until when the relays cannot reach each other.
    partitioned_until: u64,
    /// See [`Run::settle_ms`](crate::Run::settle_ms).
    pub(crate) settle_ms: u64,
    events: u64,
    pub(crate) rng: Rng,
}

impl World {
    pub(crate) fn new(story: &Story) -> Self {
        let (rng, setup) = (Rng::new(!story.seed), &story.setup);
        let device = |&device| Device::new(setup, device, rng.fork());
        let server = |index| Server::new(rng.fork(), index > 0, setup);
        let mut world = Self {
            now: 0,
            devices: setup.devices.iter().map(device).collect(),
            servers: (0..setup.relays).map(server).collect(),
            visitors: Vec::new(),
            network: Network::new(rng.fork()),
            monitor: Monitor::new(setup),
            trace: Trace::default(),
            partitioned_until: 0,
            settle_ms: 0,
            events: 0,
            rng: rng.fork(),
        };
        for index in 0..world.devices.len() {
            world.devices[index].host.has_sibling = world.monitor.sibling(index).is_some();
            if let Some(first) = setup.devices[index].tab_of {
                world.devices[index].host.disk = world.devices[first].host.disk.for_sibling();
            }
        }
        world.set_time(START_MS);
        world
    }

    fn set_time(&mut self, now: u64) {
        self.now = now;
        driftwood_net::clock::simulate(Time::from_millis(now));
        for device in &mut self.devices {
            device.host.set_time(now);
        }
    }

    pub(crate) fn log(&self, line: std::fmt::Arguments<'_>) {
        if self.trace.is_printed {
            println!("{:>8} {line}", self.now - START_MS);
        }
    }

    /// Runs all events of the next milliseconds.
    pub(crate) fn wait(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let servers = self.servers.iter().enumerate();
            let servers = servers.map(|(index, it)| (it.next_wake(), Some(End::Relay(index))));
            let devices = self.devices.iter().enumerate();
            let devices = devices.map(|(index, it)| (it.next_wake(), Some(End::Device(index))));
            let visitors = self.visitors.iter().enumerate();
            let visitors = visitors.map(|(index, it)| (it.deadline, Some(End::Visitor(index))));
            let all = servers
                .chain(devices)
                .chain(visitors)
                .chain([(self.network.next_arrival(), None)]);
            let due = all.filter_map(|(at, who)| Some((at.filter(|&at| at <= end)?, who)));
            let Some((at, who)) = due.min_by_key(|(at, _)| *at) else {
                return self.set_time(end);
            };
            self.events += 1;
            assert!(self.events < EVENTS_MAX, "the system never comes to rest");
            self.set_time(at.max(self.now));
            match who {
                Some(End::Device(index)) => self.wake_device(index),
                Some(End::Relay(index)) => self.wake_server(index),
                Some(End::Visitor(index)) => {
                    self.visitors[index].end(self.now);
                    self.after_visitor(index);
                }
                Some(End::Tab(_)) | None => self.deliver(),
            }
        }
    }

    fn deliver(&mut self) {
        let Packet { link, to, frame } = self.network.take().expect("a packet is due");
        self.trace.digest.write_u64(self.now);
        (link, &frame).hash(&mut self.trace.digest);
        if self.trace.is_printed {
            let message = frame.as_deref().map_or("closed".to_owned(), describe);
            self.log(format_args!("{to:?} gets on link {}: {message}", link.0));
        }
        match to {
            End::Device(index) => {
                self.devices[index].receive(link, frame.as_ref());
                self.after_device(index);
            }
            End::Tab(index) => {
                let device = &mut self.devices[index];
                device.with(|shell, host| shell.receive_from_tab(host, link, frame.as_ref()));
                self.after_device(index);
            }
            End::Visitor(index) => {
                self.visitors[index].receive(self.now, frame.as_ref());
                self.after_visitor(index);
            }
            End::Relay(index) => {
                self.check_sealed(frame.as_deref().unwrap_or_default());
                match (frame, &mut self.servers[index].process) {
                    (Some(frame), Some(process)) => process.relay.receive(link, &frame),
                    (None, Some(process)) => {
                        process.relay.disconnect(link);
                        if let Some(dialler) =
                            process.dialler.as_mut().filter(|it| it.link == Some(link))
                        {
                            dialler.retry(self.now);
                        }
                    }
                    (_, None) => {}
                }
                self.after_server(index);
            }
        }
    }

    /// Connects to a relay, if it runs.
    fn dial(&mut self, from: End, index: usize) -> Option<LinkId> {
        let process = self.servers[index].process.as_mut()?;
        let link = self.network.open(from, End::Relay(index));
        process.relay.connect(link, LinkKind::Down);
        self.after_server(index);
        Some(link)
    }

    fn wake_device(&mut self, index: usize) {
        let (now, device) = (self.now, &mut self.devices[index]);
        device.wake();
        if device.process.is_none() {
            self.monitor.killed(index);
        } else if device.next_dial().is_some_and(|due| due <= now) {
            device.with(Shell::renew_token);
            let (relay, is_online) = (device.host.setup.relay, now >= device.offline_until);
            let link = is_online
                .then(|| self.dial(End::Device(index), relay))
                .flatten();
            let device = &mut self.devices[index];
            let process = device.process.as_mut().expect("it is dialling");
            match link {
                Some(link) => process.dialler.connected(link, now),
                None => process.dialler.retry(now),
            }
            process.shell.dialled(&mut device.host, link);
            self.monitor.connected(index, now, &self.servers[relay]);
        }
        self.after_device(index);
    }

    fn wake_server(&mut self, index: usize) {
        let (now, server) = (self.now, &mut self.servers[index]);
        server.wake(now);
        if let Some(sweep) = server.sweep(now) {
            self.check_sweep(index, sweep);
        }
        if let Some(backup) = self.servers[index].continue_backup(now) {
            self.check_backup(index, &backup);
        }
        let server = &self.servers[index];
        let dialler = server.process.as_ref().and_then(|it| it.dialler.as_ref());
        if dialler.and_then(|it| it.due).is_some_and(|due| due <= now) {
            let is_reachable = now >= self.partitioned_until;
            let link = is_reachable
                .then(|| self.dial(End::Relay(index), 0))
                .flatten();
            let process = self.servers[index]
                .process
                .as_mut()
                .expect("it is dialling");
            let dialler = process.dialler.as_mut().expect("it is dialling");
            if let Some(link) = link {
                dialler.connected(link, now);
                process.relay.connect(link, LinkKind::Mesh);
                self.replicate_files();
            } else {
                dialler.retry(now);
            }
        }
        self.after_server(index);
    }

    /// Sends what a relay has written.
    fn after_server(&mut self, index: usize) {
        let (now, from, server) = (self.now, End::Relay(index), &mut self.servers[index]);
        let Some(process) = &mut server.process else {
            return;
        };
        for written in process.relay.take_written() {
            let link = written.link;
            for frame in written.frames {
                self.network.send(now, link, from, Some(frame));
            }
            if written.is_closed {
                self.network.send(now, link, from, None);
                if let Some(dialler) = process.dialler.as_mut().filter(|it| it.link == Some(link)) {
                    dialler.retry(now);
                }
            }
        }
        server.schedule(now);
    }

    /// Carries out a device's effects, and checks what it now tells its app.
    fn after_device(&mut self, index: usize) {
        let mut notices = Vec::new();
        self.note_replacements(index);
        loop {
            self.devices[index].drive_files();
            if self.devices[index].host.effects.is_empty() {
                break;
            }
            for effect in take(&mut self.devices[index].host.effects) {
                match effect {
                    Effect::Send(link, frame) => {
                        if frame.is_none() {
                            self.devices[index].receive(link, None);
                        }
                        self.network.send(self.now, link, End::Device(index), frame);
                    }
                    Effect::SendToTab(link, frame) => {
                        self.network.send(self.now, link, End::Tab(index), frame);
                    }
                    Effect::Notify(notice) => notices.push(notice),
                    Effect::Request(request) => self.serve(index, &request),
                    effect => self.observe(index, effect),
                }
            }
        }
        if let Some(process) = &mut self.devices[index].process {
            self.monitor
                .reported_files
                .append(&mut process.files.reported);
        }
        self.note_replacements(index);
        self.update_sibling(index, &notices);
        self.check_unstored(index);
        self.check_status(index);
    }
}

/// Decodes a message for the trace.
fn describe(frame: &[u8]) -> String {
    if let Ok(Some(plain)) = driftwood_sync::decompress(frame) {
        return describe(&plain);
    }
    match (
        Message::decode(frame),
        Control::decode(frame),
        WorkspaceMessage::decode(frame),
    ) {
        (Ok(message), ..) => format!("{message:?}"),
        (_, Ok(Some(message)), _) => format!("{message:?}"),
        (.., Ok(Some(message))) => format!("{message:?}"),
        _ => format!("{frame:?}"),
    }
}
