//! Uses the rows that a host has read before the client started.
//!
//! They can be seconds old, so no document is loaded from them alone. They give the start of the log, which the next transaction
//! continues, and they answer the questions of a start whose answers stay true. A client then waits for one transaction.

use driftwood_crdt::ReplicaId;

use super::backend::{COMMITS, Fetched, Lock};
use super::database::Database;
use super::view::View;

/// The result of one transaction of the host.
#[derive(Default)]
pub struct Preloaded {
    /// The ranges that were read.
    pub fetched: Fetched,
    /// An ID of the pool, whose lock the host took before that transaction.
    pub locked: Option<(ReplicaId, Lock)>,
}

impl Database {
    /// Takes over the host's rows. Call it before the first transaction.
    pub fn preload(&self, mut preloaded: Preloaded) {
        // The next read reports an unknown format, or repairs the damage. A repair empties the pool.
        if self.catch_up(&preloaded.fetched).is_ok() && self.log.borrow().damaged.is_empty() {
            (preloaded.fetched).retain(|it| it.0.lower.text(0) != COMMITS);
            self.preloaded.replace(preloaded);
        }
    }

    /// Runs a query of rows outside the table, if they were preloaded. The result may be outdated.
    pub fn read_preloaded<T>(&self, query: impl Fn(&View<'_>) -> T) -> Option<T> {
        let (preloaded, mut result) = (self.preloaded.borrow(), None);
        let query = &mut |view: &View<'_>| result = Some(query(view));
        let needs = self.evaluate(&preloaded.fetched, false, query);
        result.filter(|_| needs.missing.borrow().is_empty())
    }

    /// Returns whether the next lease can use the host's lock.
    pub fn has_preloaded_lock(&self) -> bool {
        self.preloaded.borrow().locked.is_some()
    }
}
