//! A relay and clients that exchange messages without delay or faults, in simulated time. It measures what years of use cost.

mod client;

use std::sync::Arc;

use driftwood_relay::config::Options;
use driftwood_relay::simulation::{
    AttachmentFolder, FileRequest, FileResponse, Relay, sha256, token,
};
use driftwood_store::Store;
use driftwood_sync::{Config, DocumentName, LinkId, LinkKind, NodeId, Role, Time};
use serde_json::json;

pub use self::client::Client;
use crate::light;
use crate::rng::Rng;
use crate::world::START_MS;

/// The length of a day.
pub const DAY_MS: u64 = crate::story::DAY_MS;

/// One relay, and the clock. One client is connected at a time.
pub struct Site {
    relay: Relay,
    files: AttachmentFolder,
    rng: Rng,
    now: u64,
    links: u64,
}

fn token_of(user: &str) -> String {
    let docs = json!([{ "prefix": "", "right": "write" }]);
    let claims = json!({ "sub": user, "exp": u32::MAX, "docs": docs });
    token(claims).expect("the claims are valid")
}

impl Site {
    /// Starts a relay with these rules of `--expire`.
    ///
    /// # Panics
    /// If a rule is invalid, or the store cannot be read.
    pub fn new(store: Arc<dyn Store>, expire: &[&str]) -> Self {
        let mut options = Options::default();
        options
            .expire
            .extend(expire.iter().map(ToString::to_string));
        Self::with_options(store, &options)
    }

    /// Starts a relay with any options.
    ///
    /// # Panics
    /// If an option is invalid, or the store cannot be read.
    pub fn with_options(store: Arc<dyn Store>, options: &Options) -> Self {
        driftwood_net::clock::simulate(Time::from_millis(START_MS));
        let files = AttachmentFolder::default();
        let config = Config::new(Role::Relay, NodeId(1));
        let relay = Relay::start(config, options, store, &files, None, false);
        let mut relay = relay.expect("the relay starts");
        relay.count_time_jumps();
        Self {
            relay,
            files,
            rng: Rng::new(1),
            now: START_MS,
            links: 0,
        }
    }

    /// Returns the relay.
    pub fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Returns the time in Unix milliseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns a random number below `limit`.
    pub fn below(&self, limit: usize) -> usize {
        self.rng.below(limit)
    }

    /// Creates a client of this user. One that `borrows` has no storage, and thus no replica ID of its own.
    pub fn client(&self, user: &str, borrows: bool) -> Client {
        let (token, rng) = (token_of(user), self.rng.fork());
        Client::new(light::Client::start(token, !borrows, self.now, rng))
    }

    /// Advances the clock, and then does the relay's work that is due.
    pub fn pass(&mut self, ms: u64) {
        self.now += ms;
        driftwood_net::clock::simulate(Time::from_millis(self.now));
        let deadline = self.relay.node().next_deadline();
        if deadline.is_some_and(|it| it.as_millis() <= self.now) {
            self.relay.tick();
        }
        while self.relay.next_sweep_ms() <= self.now {
            self.relay.sweep();
        }
        self.store();
        self.relay.end_versions();
    }

    fn store(&mut self) {
        while self.relay.has_storage_work() {
            let result = self.relay.do_storage_work(self.rng.next() as usize);
            result.expect("the store works");
        }
    }

    /// Connects a client if necessary, and waits until it has downloaded and uploaded everything.
    ///
    /// # Panics
    /// If that takes more than a minute.
    pub fn sync(&mut self, client: &mut Client) {
        if client.link.is_none() {
            self.links += 1;
            self.relay.connect(LinkId(self.links), LinkKind::Down);
            client.link = Some(LinkId(self.links));
            client.inner.set_time(self.now);
            client.inner.set_link(client.link);
        }
        for _ in 0..600 {
            while self.exchange(client) {}
            if client.is_synced() {
                return;
            }
            self.pass(100);
        }
        panic!("the client does not finish syncing");
    }

    /// Returns whether there was a message.
    fn exchange(&mut self, client: &mut Client) -> bool {
        let (link, frames) = (client.link.expect("it is connected"), client.run(self.now));
        for frame in &frames {
            self.relay.receive(link, frame);
        }
        self.store();
        let written = self.relay.take_written();
        for written in &written {
            assert!(!written.is_closed, "the relay has closed the connection");
            written.frames.iter().for_each(|it| client.receive(it));
        }
        !(frames.is_empty() && written.is_empty())
    }

    /// Ends a client's connection. A client that borrows replica IDs returns them, and ends.
    pub fn disconnect(&mut self, client: &mut Client) {
        if let Some(link) = client.link {
            if client.inner.setup().memory {
                client.inner.suspend();
            }
            while self.exchange(client) {}
            self.relay.disconnect(link);
            client.link = None;
            client.inner.set_link(None);
        }
    }

    /// Uploads an attachment, and returns its hash.
    ///
    /// # Panics
    /// If the relay refuses it.
    pub fn attach(&mut self, user: &str, name: &DocumentName, content: Vec<u8>) -> String {
        let (hash, body) = (sha256(&content), FileRequest::Send(content));
        let response = self
            .relay
            .request(token_of(user).as_bytes(), name, &hash, body);
        assert!(
            matches!(response, FileResponse::Stored { .. }),
            "{response:?}"
        );
        hash
    }

    /// Returns the number of attachments on the relay.
    pub fn files(&self) -> usize {
        self.files.list().len()
    }
}
