//! Simulates the authors of a trace, each with its own replica.
//!
//! An author merges only the transactions that the trace lists as parents, so the recorded positions stay valid.

use anyhow::{Context as _, Result};
use driftwood_crdt::{Delta, Doc, ReplicaId};

use crate::note::BODY;
use crate::trace::{Trace, Transaction};

/// The deltas that the authors of a concurrent trace exchange.
struct Exchange {
    deltas: Vec<Delta>,
    /// For each author and each transaction, whether the author's replica includes that transaction.
    held: Vec<Vec<bool>>,
}

/// Replays a recorded editing trace, commit by commit.
pub(crate) struct Typists<'t> {
    trace: &'t Trace,
    copies: Vec<Doc>,
    exchange: Option<Exchange>,
    next: usize,
    batch: usize,
    patches: usize,
}

impl<'t> Typists<'t> {
    /// Creates one author for each replica ID, each with a copy of `base`. In a sequential trace, a commit groups up to `batch`
    /// transactions.
    pub(crate) fn new(trace: &'t Trace, base: &Doc, replicas: &[ReplicaId], batch: usize) -> Self {
        let copies = replicas.iter().map(|&replica| {
            let mut copy = base.clone();
            // `set_replica` returns the uncommitted changes as a delta. `base` has none, so the delta can be ignored.
            let _nothing = copy.set_replica(replica);
            copy
        });
        let exchange = trace.concurrent.then(|| Exchange {
            deltas: Vec::with_capacity(trace.transactions.len()),
            held: vec![vec![false; trace.transactions.len()]; trace.writers],
        });
        Self {
            trace,
            copies: copies.collect(),
            batch: if trace.concurrent { 1 } else { batch },
            exchange,
            next: 0,
            patches: 0,
        }
    }

    /// Returns the number of patches replayed so far.
    pub(crate) fn patches(&self) -> usize {
        self.patches
    }

    /// Returns whether every replica has this text after merging all deltas.
    pub(crate) fn all_read(&mut self, body: &str) -> Result<bool> {
        if let Some(exchange) = &self.exchange {
            for copy in &mut self.copies {
                for delta in &exchange.deltas {
                    copy.merge(delta)?;
                }
            }
        }
        let mut copies = self.copies.iter();
        Ok(copies.all(|copy| copy.text(BODY).to_string() == body))
    }

    /// Returns the next commit, or `None` at the end of the trace.
    pub(crate) fn commit(&mut self, now_ms: u64) -> Result<Option<Delta>> {
        let rest = &self.trace.transactions[self.next..];
        let Some(first) = rest.first() else {
            return Ok(None);
        };
        if let Some(exchange) = &mut self.exchange {
            let copy = &mut self.copies[first.writer];
            exchange
                .merge_parents(self.trace, first, copy)
                .with_context(|| format!("transaction {}", self.next))?;
        }
        let copy = &mut self.copies[first.writer];
        let mut edit = copy.edit(now_ms);
        let mut body = edit.text(BODY);
        for transaction in rest.iter().take(self.batch) {
            for patch in &transaction.patches {
                body.replace(patch.at..patch.at + patch.deleted, &patch.inserted)
                    .with_context(|| format!("transaction {} does not fit the text", self.next))?;
            }
            self.patches += transaction.patches.len();
            self.next += 1;
        }
        let delta = edit.commit();
        if let Some(exchange) = &mut self.exchange {
            exchange.held[first.writer][self.next - 1] = true;
            exchange.deltas.push(delta.clone());
        }
        Ok(Some(delta))
    }
}

impl Exchange {
    /// Merges a transaction's causal ancestors into its author's replica.
    fn merge_parents(&mut self, trace: &Trace, of: &Transaction, copy: &mut Doc) -> Result<()> {
        let held = &mut self.held[of.writer];
        let mut missing = Vec::new();
        let mut open = of.parents.clone();
        // The ancestors of an already merged transaction are merged too, so the search stops there.
        while let Some(parent) = open.pop() {
            if !std::mem::replace(&mut held[parent], true) {
                missing.push(parent);
                open.extend(&trace.transactions[parent].parents);
            }
        }
        missing.sort_unstable();
        for parent in missing {
            copy.merge(&self.deltas[parent])?;
        }
        Ok(())
    }
}
