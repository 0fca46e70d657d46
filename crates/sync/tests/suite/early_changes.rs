//! Simulates browser tabs that crash at random and exchange *early changes*: changes that their author has not stored yet.
//!
//! The sync nodes are real. The pool of replica IDs, the Web Locks and the guards of
//! `wasm/src/runtime/client/early_changes.rs` are modelled. A crashed tab is replaced at once by a new tab, which loads
//! everything that any tab has stored.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::{Input, LinkId, LinkKind};

use crate::world::{World, name, scaled};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const NOTE: &str = "note";
const TABS: usize = 3;
const STEPS: usize = 400;

/// Which safeguards against dot reuse the simulated tabs apply. The tests show that each safeguard is needed.
#[derive(Clone, Copy, PartialEq)]
enum Rules {
    All,
    WithoutLock,
    WithoutConfirmation,
    ReleaseBeforeStoring,
}

/// One browser tab, from its start until it crashes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Session {
    host: usize,
    number: u64,
    lease: ReplicaId,
}

enum Message {
    Early(LinkId, Arc<[u8]>),
    Challenge(u64),
    Confirm(u64),
}

struct Guard {
    holder: Session,
    writer: Session,
    nonce: u64,
    is_confirmed: bool,
    is_closed: bool,
    accepted: VersionVector,
}

#[derive(Debug, PartialEq)]
struct DotReused;

struct Browser {
    world: World,
    rules: Rules,
    relay: usize,
    sessions: Vec<Session>,
    pool: Vec<ReplicaId>,
    guards: Vec<Guard>,
    /// The undelivered messages for each sender and receiver. Order is kept only within such a pair, and messages are
    /// still delivered after their sender crashes.
    in_flight: BTreeMap<(Session, Session), VecDeque<Message>>,
    /// How often a tab merged another tab's change before the authoring tab had stored it and sent it through normal sync.
    merged_early: usize,
}

impl Browser {
    fn new(seed: u64, rules: Rules) -> Self {
        let mut world = World::new(seed);
        let relay = world.relay();
        let mut sessions: Vec<Session> = Vec::new();
        for number in 0..TABS as u64 {
            let host = world.client(&[relay], NOTE);
            for other in &sessions {
                world.route(other.host, host, (LinkKind::Tab, LinkKind::Tab));
            }
            let lease = world.hosts[host].replica;
            sessions.push(Session {
                host,
                number,
                lease,
            });
        }
        world.connect_all();
        world.settle();
        Self {
            world,
            rules,
            relay,
            pool: sessions.iter().map(|it| it.lease).collect(),
            sessions,
            guards: Vec::new(),
            in_flight: BTreeMap::new(),
            merged_early: 0,
        }
    }

    fn version(&self, host: usize) -> VersionVector {
        let version = self.world.hosts[host].node.version(&name(NOTE));
        version.cloned().unwrap_or_default()
    }

    fn post(&mut self, from: Session, to: Session, message: Message) {
        self.in_flight
            .entry((from, to))
            .or_default()
            .push_back(message);
    }

    fn type_letter(&mut self, writer: Session) {
        let letter = ["a", "b", "c", "d"][self.world.random.below(4)];
        let doc = self.world.hosts[writer.host].docs.get_mut(&name(NOTE));
        let mut edit = doc.unwrap().edit(self.world.now.as_millis());
        edit.text("body").insert(0, letter).unwrap();
        let delta: Arc<[u8]> = edit.commit().encode().into();
        for reader in self.sessions.clone() {
            if let Some(link) = self.world.link_between(writer.host, reader.host) {
                self.post(writer, reader, Message::Early(link, delta.clone()));
            }
        }
        let document = name(NOTE);
        self.world
            .input(writer.host, Input::Local { document, delta });
    }

    fn deliver(&mut self) -> Result<(), DotReused> {
        let alive = &self.sessions;
        self.in_flight
            .retain(|(_, to), queue| alive.contains(to) && !queue.is_empty());
        let pairs: Vec<_> = self.in_flight.keys().copied().collect();
        if pairs.is_empty() {
            return Ok(());
        }
        let (from, to) = *self.world.random.pick(&pairs);
        match self
            .in_flight
            .get_mut(&(from, to))
            .unwrap()
            .pop_front()
            .unwrap()
        {
            Message::Early(link, delta) => return self.receive_early(from, to, link, delta),
            Message::Challenge(nonce) => self.post(to, from, Message::Confirm(nonce)),
            Message::Confirm(nonce) => {
                for guard in self.guards.iter_mut().filter(|it| it.nonce == nonce) {
                    guard.is_confirmed = true;
                }
            }
        }
        Ok(())
    }

    fn receive_early(
        &mut self,
        writer: Session,
        reader: Session,
        link: LinkId,
        delta: Arc<[u8]>,
    ) -> Result<(), DotReused> {
        let is_open = |it: &Guard| (it.holder, it.writer, it.is_closed) == (reader, writer, false);
        let Some(index) = self.guards.iter().position(is_open) else {
            let nonce = self.world.random.next();
            self.guards.push(Guard {
                holder: reader,
                writer,
                nonce,
                is_confirmed: self.rules == Rules::WithoutConfirmation,
                is_closed: false,
                accepted: VersionVector::new(),
            });
            self.post(reader, writer, Message::Challenge(nonce));
            return Ok(());
        };
        if !self.guards[index].is_confirmed {
            return Ok(());
        }
        let before = self.version(reader.host);
        self.world.call(reader.host, |node, now| {
            node.receive_early(now, link, &name(NOTE), delta).collect()
        });
        let after = self.version(reader.host);
        if after == before {
            return Ok(());
        }
        let has_successor = |it: &Session| it.lease == writer.lease && *it != writer;
        if self.sessions.iter().any(has_successor) {
            return Err(DotReused);
        }
        self.merged_early += 1;
        self.guards[index].accepted = after;
        Ok(())
    }

    /// Advances a random `Guard`, which is one tab's lock on another tab's replica ID. The guard acquires the lock once
    /// no tab uses that ID, and releases it once the changes received under that ID are stored.
    fn advance_guard(&mut self) {
        if self.guards.is_empty() {
            return;
        }
        let index = self.world.random.below(self.guards.len());
        let guard = &mut self.guards[index];
        let durable = self.world.hosts[guard.holder.host].durable(&name(NOTE));
        if !guard.is_closed {
            guard.is_closed = self
                .sessions
                .iter()
                .all(|it| it.lease != guard.writer.lease);
        } else if durable.includes(&guard.accepted) || self.rules == Rules::ReleaseBeforeStoring {
            self.guards.remove(index);
        }
    }

    /// The content of the database that all tabs share.
    fn stored(&self) -> Doc {
        let mut doc = Doc::new(ReplicaId::new(0));
        for session in &self.sessions {
            let host = &self.world.hosts[session.host];
            if host.disk.contains_key(&name(NOTE)) {
                for delta in host.durable_log(name(NOTE)).1 {
                    doc.merge(&Delta::decode(&delta).unwrap()).unwrap();
                }
            }
        }
        doc
    }

    fn crash_and_replace(&mut self, index: usize) -> Result<(), DotReused> {
        let Session { host, lease, .. } = self.sessions[index];
        // Drop the connections silently: the other tabs notice the crash only after a timeout.
        for other in self.sessions.clone() {
            if let Some(link) = self.world.link_between(host, other.host) {
                self.world.sever(link);
            }
        }
        self.world.crash(host);
        self.guards.retain(|guard| guard.holder.host != host);
        let is_leased = |id| id != lease && self.sessions.iter().any(|it| it.lease == id);
        let is_guarded = |id| {
            self.rules != Rules::WithoutLock && self.guards.iter().any(|it| it.writer.lease == id)
        };
        let free = self
            .pool
            .iter()
            .copied()
            .find(|&id| !is_leased(id) && !is_guarded(id));
        let lease = free.unwrap_or_else(|| {
            self.pool.push(ReplicaId::new(self.world.random.next()));
            self.pool[self.pool.len() - 1]
        });
        let number = self.world.random.next();
        self.sessions[index] = Session {
            host,
            number,
            lease,
        };

        let stored = self.stored();
        let effects = self.world.hosts[host].shut(self.world.now, &name(NOTE));
        self.world.apply(host, effects);
        let content = stored.encode_since(&VersionVector::new());
        self.world.hosts[host].put(name(NOTE), vec![content.into()]);
        self.world.hosts[host].replica = lease;
        self.world.open(host, NOTE);
        let is_ahead = |other| self.version(other).get(lease) > stored.version().get(lease);
        if (0..self.world.hosts.len()).any(is_ahead) {
            return Err(DotReused);
        }
        Ok(())
    }

    fn run(&mut self) -> Result<(), DotReused> {
        for _ in 0..STEPS {
            let index = self.world.random.below(TABS);
            match self.world.random.below(100) {
                0..=11 => self.type_letter(self.sessions[index]),
                12..=44 => self.deliver()?,
                45..=69 => _ = self.world.deliver(true),
                70..=81 => self.world.work(self.sessions[index].host),
                82..=83 => self.world.work(self.relay),
                84..=93 => self.advance_guard(),
                94..=96 => self.world.connect_all(),
                97 => self.world.settle(),
                _ => self.crash_and_replace(index)?,
            }
        }
        Ok(())
    }
}

#[test]
fn crashing_tabs_never_reuse_a_dot() {
    let (seeds, mut merged_early) = (scaled(60, 2_000), 0);
    for seed in 0..seeds {
        let mut browser = Browser::new(seed as u64, Rules::All);
        assert_eq!(browser.run(), Ok(()), "seed {seed}");
        merged_early += browser.merged_early;
        let mut world = browser.world;
        for _ in 0..3 {
            world.connect_all();
            world.run(Duration::from_secs(31));
        }
        world.check_converged(NOTE);
        assert!(
            world.hosts.iter().all(|host| host.forked.is_empty()),
            "seed {seed}"
        );
    }
    assert!(
        merged_early > seeds,
        "only {merged_early} changes were early"
    );
}

#[test]
fn disabling_any_safeguard_lets_crashing_tabs_reuse_a_dot() {
    for rules in [
        Rules::WithoutLock,
        Rules::WithoutConfirmation,
        Rules::ReleaseBeforeStoring,
    ] {
        assert!((0..10_000).any(|seed| Browser::new(seed, rules).run().is_err()));
    }
}

#[test]
fn unstored_change_from_a_tab_is_ignored_if_out_of_order_or_not_sent_by_its_author() {
    let mut browser = Browser::new(0, Rules::All);
    let [writer, reader, third] = browser.sessions[..] else {
        panic!("there are three tabs");
    };
    browser.type_letter(writer);
    browser.type_letter(writer);
    let messages = browser.in_flight.remove(&(writer, reader)).unwrap();
    let [Message::Early(link, first), Message::Early(_, second)] = &Vec::from(messages)[..] else {
        panic!("both letters were sent early");
    };
    let world = &mut browser.world;
    let other_link = world.link_between(third.host, reader.host).unwrap();
    for (link, delta, length) in [
        (*link, second, 0),
        (other_link, first, 0),
        (*link, first, 1),
        (*link, second, 2),
    ] {
        world.call(reader.host, |node, now| {
            node.receive_early(now, link, &name(NOTE), delta.clone())
                .collect()
        });
        assert_eq!(world.text(reader.host, NOTE).len(), length);
    }
    while world.deliver(false) {}
    assert!(
        browser.version(browser.relay).is_empty(),
        "nothing is forwarded before it is stored"
    );
}
