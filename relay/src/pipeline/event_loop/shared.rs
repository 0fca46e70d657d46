//! The event loop's code for a shared database. It paces the batches of reads and writes, and holds requests that must
//! first read a document's current state.

use std::collections::BTreeMap;
use std::time::Instant;

use driftwood_net::clock;
use driftwood_store::postgres::{BusEvent, pause_after_batch};
use driftwood_sync::shared::Exchange;
use driftwood_sync::{DocumentName, Event as NodeEvent, Node};
use tokio::sync::mpsc;

use super::{EventLoop, Storage};
use crate::pipeline::committer::Trial;
use crate::pipeline::database::{self, Answer as DatabaseAnswer, Executor, Lane};
use crate::pipeline::due::Due;
use crate::pipeline::handle::Commit;
use crate::pipeline::judging::Job;
use crate::pipeline::pending::Answer;
use crate::pipeline::rollback;
use crate::telemetry::metrics::DatabaseReport;

/// The maximum number of concurrent write batches, and of read batches. More than one, so that a slow statement does
/// not hold up all documents.
const BATCHES_MAX: usize = 2;

/// The event loop's state for a shared database.
pub(crate) struct Shared {
    pub(super) executor: Executor,
    heard: mpsc::Receiver<Vec<BusEvent>>,
    /// The state of the write batches and of the read batches, indexed by [`Lane`].
    lanes: [LaneState; 2],
    waiting: BTreeMap<u64, Waiting>,
    tickets: u64,
}

#[derive(Default)]
struct LaneState {
    running: usize,
    is_resting: bool,
}

/// A request that is on hold until its document's current state has been read from the database.
pub(super) enum Waiting {
    Call(Box<dyn FnOnce(&mut Node) + Send>),
    Commit(Commit, Answer),
    /// A write near a size limit, whose effect on the document's size must be measured. The document's queued deltas are
    /// committed first, because the write may depend on them.
    Trial(Box<Trial>),
    /// A write near a size limit, whose effect on the size is now known. It waits for the new sizes of the documents that
    /// were compacted to make room for it.
    Tried(Box<Trial>),
    /// A build of the judge's copy, which needs the document's queued deltas in the database.
    Judge(Box<Job>),
}

impl Shared {
    pub(crate) fn new(executor: Executor, heard: mpsc::Receiver<Vec<BusEvent>>) -> Self {
        Self {
            executor,
            heard,
            lanes: Default::default(),
            waiting: BTreeMap::new(),
            tickets: 0,
        }
    }

    pub(super) async fn next_broadcasts(&mut self) -> Option<Vec<BusEvent>> {
        self.heard.recv().await
    }

    pub(super) fn is_available(&self) -> bool {
        self.executor.connections().health.is_available()
    }

    pub(super) fn report(&self) -> DatabaseReport {
        DatabaseReport {
            is_available: self.is_available(),
            has_bus: self.executor.connections().bus.is_connected(),
        }
    }

    /// Sends the node's pending requests to the database, within the limits on batch frequency and concurrency.
    pub(super) fn pump(&mut self, node: &mut Node, due: &Due) {
        let takes: [fn(&mut Node) -> Vec<Exchange>; 2] = [Node::take_writes, Node::take_reads];
        for (lane, take) in [Lane::Writes, Lane::Reads].into_iter().zip(takes) {
            let state = &mut self.lanes[lane as usize];
            if state.is_resting || state.running == BATCHES_MAX {
                continue;
            }
            let batch = take(node);
            for exchange in &batch {
                for delta in exchange.append.iter().flat_map(|it| &it.deltas) {
                    due.search(&exchange.document, delta);
                }
            }
            if !batch.is_empty() {
                let items = |it: &Exchange| it.append.as_ref().map_or(1, |it| it.deltas.len());
                let pause = pause_after_batch(batch.iter().map(items).sum());
                (state.running, state.is_resting) = (state.running + 1, !pause.is_zero());
                self.executor.exchange(lane, batch, pause);
            }
        }
        if let Some(scopes) = node.take_listing() {
            self.executor.list(scopes);
        }
    }

    pub(super) fn refresh(&mut self, node: &mut Node, document: &DocumentName, then: Waiting) {
        self.tickets += 1;
        self.waiting.insert(self.tickets, then);
        node.refresh(document, self.tickets);
    }
}

impl EventLoop {
    pub(super) fn on_broadcasts(&mut self, events: Vec<BusEvent>) {
        for event in events {
            match event {
                BusEvent::Message(message) => {
                    let outputs = self.node.receive_broadcast(clock::now(), message);
                    self.outputs.extend(outputs);
                    self.drain();
                }
                BusEvent::Missed => self.node.resync(clock::now()),
            }
        }
    }

    pub(super) fn on_database(&mut self, answer: DatabaseAnswer) {
        let Storage::Shared(shared) = &mut self.storage else {
            return;
        };
        match answer {
            DatabaseAnswer::Exchanged(lane, outcomes) => {
                if let Some(lane) = lane {
                    shared.lanes[lane as usize].running -= 1;
                }
                for (document, outcome) in outcomes {
                    if let Some((judge, outcome)) = self.judge.as_mut().zip(outcome.as_ref()) {
                        let deltas = outcome.deltas.iter();
                        deltas.for_each(|delta| judge.copies.note(&document, delta, None));
                    }
                    let outputs = self.node.exchanged(clock::now(), &document, outcome);
                    self.outputs.extend(outputs);
                    self.drain();
                }
            }
            DatabaseAnswer::Rested(lane) => shared.lanes[lane as usize].is_resting = false,
            DatabaseAnswer::Listed(documents) => {
                self.outputs
                    .extend(self.node.listed(clock::now(), documents));
                self.drain();
            }
            DatabaseAnswer::RolledBack(detected) => {
                self.outputs
                    .extend(rollback::report(&mut self.node, detected));
                self.drain();
            }
            DatabaseAnswer::Epoch(epoch) => {
                self.outputs
                    .extend(self.node.set_store_epoch(clock::now(), epoch));
                self.drain();
            }
            DatabaseAnswer::Run(run) => {
                self.outputs
                    .extend(self.node.set_store_runs(clock::now(), vec![run]));
                self.drain();
            }
            DatabaseAnswer::Purged(document) => {
                self.on_broadcasts(vec![BusEvent::Message(database::purged(&document))]);
            }
        }
    }

    /// Handles the events that only a node on a shared store emits.
    pub(super) fn shared_event(&mut self, event: NodeEvent) {
        let Storage::Shared(shared) = &mut self.storage else {
            return;
        };
        match event {
            NodeEvent::Broadcast(message) => shared.executor.connections().bus.send(message),
            NodeEvent::Committed {
                document,
                version,
                accepted,
            } => {
                self.committed(&document, &version);
                let (now, instant) = (clock::now(), Instant::now());
                for time in accepted {
                    self.metrics
                        .committed(instant.checked_sub(now - time).unwrap_or(instant));
                }
            }
            NodeEvent::Rejected {
                document,
                version,
                code,
            } => self.commits.rejected(&document, &version, code),
            NodeEvent::RecordsLost { document } => tracing::error!(
                document = document.as_str(),
                "the database has lost committed changes; asking clients to upload them again"
            ),
            NodeEvent::Refreshed { ticket } => match shared.waiting.remove(&ticket) {
                Some(Waiting::Call(call)) => call(&mut self.node),
                // A request that has timed out must not take effect now.
                Some(Waiting::Commit(commit, answer)) if !answer.is_closed() => {
                    self.commit(commit, answer, None);
                }
                Some(Waiting::Trial(trial)) => {
                    let prefix = self
                        .node
                        .recheck_quotas(&trial.document, trial.growth.bytes);
                    shared.executor.measure(trial, prefix);
                }
                Some(Waiting::Tried(trial)) => self.finish_trial(*trial),
                Some(Waiting::Judge(job)) => shared.executor.judge(job),
                Some(Waiting::Commit(..)) | None => {}
            },
            _ => {}
        }
    }
}
