//! A relay without threads, sockets or a clock, for the `simulation` crate.
//!
//! It consists of the same event loop, committer, access policy and attachment logic as a [`Server`](crate::server::Server). The caller
//! sets the time with [`driftwood_net::clock::simulate`], carries the frames, and decides when each part runs.

mod attachments;
mod backup;
mod catalog;
mod history;
mod restore;

use std::collections::BTreeMap;
use std::future::Future as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use driftwood_net::connection::{Event, SendQueue};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{
    Config, DocumentName, Frame, Input, LinkId, LinkKind, MemoryLimits, Node, Time,
};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

pub use self::attachments::{AttachmentFolder, FileRequest, FileResponse, sha256};
pub use self::backup::LiveBackup;
use crate::access::Access;
use crate::attachments::{Attachments, block_on};
use crate::auth;
use crate::builds::Builds;
use crate::builds::set_aside::{Place, SetAside};
use crate::catalog::Catalog;
use crate::catalog::task::Pass;
use crate::expiry::{Parts, Sweeper};
use crate::history::History;
use crate::pipeline::committer::Done;
use crate::pipeline::committer::inline::{Inline, Thread};
use crate::pipeline::event_loop::stepping::Step;
use crate::pipeline::event_loop::{Budgets, EventLoop, Storage};
use crate::pipeline::handle::{Handle, Request};
use crate::pipeline::purge_status::PeerStates;
use crate::pipeline::{rollback, startup};
use crate::rules;
use crate::server::setup;
use crate::settings::encryption::EncryptedNames;
use crate::settings::memory::Memory;
use crate::settings::{Options, capacity};
use crate::telemetry::metrics::Metrics;

const SECRET: &[u8] = b"the key of all simulated relays.";

const MEMORY_BYTES: u64 = 1 << 30;

/// Signs a token that every simulated relay accepts.
///
/// # Errors
/// If the claims are invalid.
pub fn token(claims: serde_json::Value) -> anyhow::Result<String> {
    let (_, signer) = auth::from_secret(SECRET);
    signer.token(&serde_json::from_value(claims)?)
}

/// An output of a relay on one connection.
pub struct Written {
    /// The connection.
    pub link: LinkId,
    /// The messages.
    pub frames: Vec<Frame>,
    /// Whether the relay closed the connection after them.
    pub is_closed: bool,
}

/// A running relay with authentication. Dropping it kills it.
pub struct Relay {
    event_loop: EventLoop,
    threads: Inline,
    done: mpsc::UnboundedReceiver<Done>,
    send_queues: BTreeMap<LinkId, SendQueue>,
    access: Arc<Access>,
    attachments: Arc<Attachments>,
    history: Arc<History>,
    builds: Arc<Builds>,
    catalog: Arc<Catalog>,
    catalog_pass: Pass,
    requests: mpsc::Receiver<Request>,
    /// `None` while it runs.
    sweeper: Option<Sweeper>,
    peers: PeerStates,
    /// It runs only while an attachment request is being answered, or the expiry task runs.
    runtime: Runtime,
}

/// Records that a future can make progress.
#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns the memory limits, and the memory for builds.
fn memory(options: &Options, document_bytes: u64) -> anyhow::Result<(Memory, u64)> {
    // Stories are small, so they reach the limits only with less memory than a real relay accepts.
    let given = capacity::memory_bytes(options.memory.as_deref(), 0);
    Ok(
        match given.map_err(|error| anyhow::anyhow!("--memory: {error}"))? {
            Some(total) => {
                // Documents and histories get still less, so that a story fills them while its connections have room.
                let mut limits = MemoryLimits::for_total(total);
                limits.decoded_bytes = MemoryLimits::for_total(total / 5).decoded_bytes;
                (Memory { total, limits }, total / 5)
            }
            None => (
                Memory::new(Some(MEMORY_BYTES), None, document_bytes),
                MEMORY_BYTES,
            ),
        },
    )
}

impl Relay {
    /// Starts a relay with the size limits and quotas of `options`. `rollback` is when its folder was last found to be a copy.
    /// `is_eager` shrinks first downloads however little that saves.
    ///
    /// # Errors
    /// If an option is invalid, or the store cannot be read.
    pub fn start(
        config: Config,
        options: &Options,
        store: Arc<dyn Store>,
        files: &AttachmentFolder,
        rollback: Option<Time>,
        is_eager: bool,
    ) -> anyhow::Result<Self> {
        let sessions = Access::start(auth::from_secret(SECRET).0, Vec::new(), None, None)?;
        let capacity = setup::capacity(options)?;
        let document_bytes = capacity.document_bytes();
        let (memory, build_memory) = memory(options, document_bytes)?;
        let mut node = Node::new(Config {
            guarded: true,
            ..config
        });
        setup::encrypted_names(options)?.apply_to(&mut node);
        node.set_capacity(capacity);
        node.set_memory_limits(memory.limits);
        let unfinished = startup::restore(&mut node, &*store)?;
        rollback::report_at_start(&mut node, rollback);
        let (decoded_max, set_aside) = (memory.limits.decoded_bytes, SetAside::open(Place::Memory));
        let mut builds = Builds::new(build_memory, decoded_max, set_aside);
        if is_eager {
            builds.first_downloads.make_eager();
        }
        let builds = Arc::new(builds);
        let metrics = Arc::new(Metrics::default());
        let (handle, requests) = Handle::new(false);
        let attachments = block_on(Attachments::start(
            files.store(),
            setup::attachment_limit(options)?,
            &mut node,
            handle.clone(),
            Arc::clone(&metrics),
        ))?;
        let stored = (Arc::clone(&store), &builds, files.shelf.clone());
        let history = History::open(setup::history(options)?, None, stored, document_bytes)?;
        let (stored, notebook) = (Arc::clone(&store), Arc::clone(&files.notebook));
        let parts = Parts::open(stored, Arc::clone(&builds), notebook, Arc::clone(&history));
        let source = (Arc::clone(&store), Arc::clone(&builds));
        let catalog = catalog::open((&mut node, options, &handle), source, files)?;
        let (due, retention) = (Arc::clone(&handle.due), setup::retention(options)?);
        let sweeper = Sweeper::new(
            parts,
            retention,
            handle,
            Some(Arc::clone(&attachments)),
            &metrics,
        );
        let peers = PeerStates::default();
        let sweeper = sweeper.waiting_for(peers.clone());
        let access = Arc::clone(&sessions.access);
        let (mut threads, committer, done) =
            Inline::start(store, Arc::clone(&builds), Arc::clone(&metrics));
        let purged = (Arc::clone(&history), Arc::clone(&catalog));
        threads.on_purge = Box::new(move |ids| {
            purged.0.purge(ids).map_err(std::io::Error::other)?;
            purged.1.purge(ids)
        });
        for task in unfinished {
            committer.ask(task);
        }
        let budgets = Budgets {
            builds: Arc::clone(&builds),
            buffers: memory.buffers(true),
            unstored_bytes: memory.unstored_bytes(),
        };
        let mut event_loop = EventLoop::new(
            node,
            Storage::Own(committer),
            budgets,
            Some(sessions),
            metrics,
            (Arc::clone(&catalog.queue), due),
            PeerStates::default(),
        );
        event_loop.keep_history(&history.edits);
        Ok(Self {
            history,
            builds,
            catalog,
            catalog_pass: Pass::default(),
            event_loop,
            threads,
            done,
            send_queues: BTreeMap::new(),
            access,
            attachments,
            requests,
            sweeper: Some(sweeper),
            peers,
            runtime: Builder::new_current_thread()
                .max_blocking_threads(1)
                .enable_time()
                .build()?,
        })
    }

    /// Gives the relay the text of a rules file, and the names and texts of its schemas. The first call must come before any login.
    /// A restore has only the claim `sub`.
    ///
    /// # Errors
    /// If the rules are invalid.
    pub fn set_rules(&mut self, text: &str, schemas: &[(&str, &str)]) -> anyhow::Result<()> {
        let path = "rules.toml";
        let files = schemas.iter().copied().chain([(path, text)]);
        let files: BTreeMap<PathBuf, String> = files.map(|it| (it.0.into(), it.1.into())).collect();
        let read: rules::Read = Arc::new(move |path| {
            (files.get(path).cloned()).ok_or_else(|| std::io::ErrorKind::NotFound.into())
        });
        let rules = rules::parse(Path::new(path), &read, &EncryptedNames::default());
        let rules = Arc::new(rules.map_err(anyhow::Error::msg)?);
        self.step(Step::Request(Request::Rules(rules)));
        Ok(())
    }

    /// Returns the protocol state.
    pub fn node(&self) -> &Node {
        self.event_loop.node()
    }

    /// Adds a connection.
    pub fn connect(&mut self, link: LinkId, kind: LinkKind) {
        let outbox = SendQueue::simulated(self.node().config().limits.backlog_bytes);
        self.send_queues.insert(link, outbox.clone());
        self.step(Step::Link(Event::Up { link, kind, outbox }));
    }

    /// Removes a connection, unless it is gone already.
    pub fn disconnect(&mut self, link: LinkId) {
        if self.send_queues.remove(&link).is_some() {
            self.step(Step::Link(Event::Down { link }));
        }
    }

    /// Delivers a message, unless its connection is gone.
    pub fn receive(&mut self, link: LinkId, frame: &[u8]) {
        if self.send_queues.contains_key(&link) {
            let bytes = frame.into();
            self.input(Input::Received { link, bytes });
        }
    }

    /// Starts to purge a document, as the `purge` command does.
    pub fn purge(&mut self, document: DocumentName) {
        let lift = false;
        self.input(Input::Purge { document, lift });
    }

    /// Runs the timers that are due; see [`Node::next_deadline`].
    pub fn tick(&mut self) {
        self.step(Step::Tick);
        self.update_catalog();
    }

    /// Empties the send queues.
    pub fn take_written(&mut self) -> Vec<Written> {
        let mut all = Vec::new();
        for (link, outbox) in self.send_queues.clone() {
            let mut frames = Vec::new();
            let (has_drained, close) = outbox.drain_into(&mut frames);
            let is_closed = close.is_some();
            if is_closed {
                self.disconnect(link);
            } else if has_drained {
                self.input(Input::Drained { link });
            }
            if is_closed || !frames.is_empty() {
                all.push(Written {
                    link,
                    frames,
                    is_closed,
                });
            }
        }
        all
    }

    /// Returns whether a store thread or the catalog has tasks, or the event loop has results of one to handle.
    pub fn has_storage_work(&mut self) -> bool {
        !(self.done.is_empty() && self.threads.runnable().is_empty())
            || self.catalog.queue.has_work_for_listings()
    }

    /// Runs one store thread, or lets the event loop handle their results. `choice` is a random number.
    ///
    /// # Errors
    /// If the store has failed, which ends a real relay.
    pub fn do_storage_work(&mut self, choice: usize) -> Result<(), StoreError> {
        let runnable = self.threads.runnable();
        let choices = runnable.len() + usize::from(!self.done.is_empty());
        if self.catalog.queue.has_work_for_listings() && choice % (choices + 1) == choices {
            self.serve_listings();
            return Ok(());
        }
        if let Some(&thread) = runnable.get(choice % choices.max(1)) {
            self.threads.run(thread);
            return Ok(());
        }
        while let Ok(done) = self.done.try_recv() {
            self.event_loop.step(Step::Stored(done))?;
        }
        Ok(())
    }

    /// Returns when the expiry task next has work, in Unix milliseconds.
    pub fn next_sweep_ms(&self) -> u64 {
        let sweeper = self.sweeper.as_ref().expect("the task is idle");
        sweeper.next_step().as_millis() as u64
    }

    /// Makes the relay count a jump of the simulated time as running time. Otherwise it takes the jump for a suspension.
    pub fn count_time_jumps(&mut self) {
        self.sweeper.iter_mut().for_each(Sweeper::count_gaps);
    }

    /// Gives the relay a `--peer`, which the caller dials. The link's state then follows from the connections.
    pub fn add_peer(&mut self) {
        self.peers.note("the peer".into(), None);
    }

    /// Runs the expiry task until it waits. The store's threads run meanwhile, but no message arrives.
    ///
    /// # Panics
    /// If the store fails.
    pub fn sweep(&mut self) {
        let mut sweeper = self.sweeper.take().expect("the task is idle");
        let runtime = self.runtime.handle().clone();
        let _context = runtime.enter();
        let flag = Arc::new(WakeFlag::default());
        let (waker, mut step) = (Waker::from(Arc::clone(&flag)), Box::pin(sweeper.step()));
        let mut is_done = false;
        while !is_done {
            is_done = step
                .as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_ready();
            // The relay runs only while the task waits for it, so the speed of the one blocking thread does not affect the result.
            let barrier = runtime.block_on(runtime.spawn_blocking(|| ()));
            barrier.expect("the runtime is alive");
            if is_done || !flag.0.swap(false, Ordering::Relaxed) {
                self.finish_requests();
            }
        }
        drop(step);
        self.sweeper = Some(sweeper);
    }

    /// Wakes the checkpoint thread. A real one wakes by itself at start-up, and after a full disk has made it fail.
    pub fn retry_checkpoints(&mut self) {
        self.threads.wake_checkpoints();
    }

    fn finish_requests(&mut self) {
        loop {
            if let Ok(request) = self.requests.try_recv() {
                self.step(Step::Request(request));
            } else if self.has_storage_work() {
                self.do_storage_work(0).expect("the store works");
            } else {
                return;
            }
        }
    }

    /// Runs the next group commit and kills the relay before it learns the result.
    pub fn kill_during_commit(mut self) {
        self.threads.run(Thread::Append);
    }

    fn input(&mut self, input: Input) {
        let permit = None;
        self.step(Step::Link(Event::Input { input, permit }));
    }

    fn step(&mut self, step: Step) {
        let result = self.event_loop.step(step);
        result.expect("only a result of the store can report its failure");
    }
}
