//! Rows in memory: the reference for what a [`Backend`] does. Tests and the simulation add delays and faults around it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::ready;
use std::rc::{Rc, Weak};

use super::backend::{
    Backend, COMMITS, Error, FENCED, Fetched, Key, LockResult, Part, Pending, Range, Result, Step,
    Transaction, Value, Write,
};

/// The rows and locks of a namespace.
#[derive(Clone, Default)]
pub struct Memory {
    /// The rows.
    pub rows: BTreeMap<Key, Value>,
    last_commit: u64,
    locks: BTreeMap<String, Weak<()>>,
}

impl Memory {
    /// Reads some ranges.
    pub fn read(&self, ranges: Vec<Range>) -> Fetched {
        let read = |range: Range| {
            let rows = self.rows.range(&range.lower..=&range.upper);
            let rows = rows.map(|(key, value)| (key.clone(), value.clone()));
            let rows = rows.collect();
            (range, rows)
        };
        ranges.into_iter().map(read).collect()
    }

    /// Runs a transaction up to its commit. Returns the writes for [`Self::apply`], and the ranges to [read](Self::read) after them.
    ///
    /// # Errors
    /// [`FENCED`].
    pub fn prepare(&self, transaction: Transaction) -> Result<(Vec<Write>, Vec<Range>)> {
        match transaction {
            Transaction::Read(ranges) => Ok((Vec::new(), ranges)),
            Transaction::Write {
                fence: Some(fence), ..
            } if self.rows.contains_key(&fence) => Err(Error::new(FENCED, "the fence exists")),
            Transaction::Write {
                writes, then_read, ..
            } => Ok((writes, vec![then_read])),
            Transaction::Update(ranges, decide) => {
                let mut fetched = self.read(ranges);
                loop {
                    match decide(&fetched) {
                        Step::Read(ranges) => fetched.append(&mut self.read(ranges)),
                        Step::Commit(writes) => return Ok((writes, Vec::new())),
                    }
                }
            }
        }
    }

    /// Applies writes in order.
    pub fn apply(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write {
                Write::Put(key, value) => drop(self.rows.insert(key, value)),
                Write::Delete(Range { lower, upper, .. }) => {
                    (self.rows.extract_if(lower..=upper, |_, _| true)).for_each(drop);
                }
                Write::Append(bytes) => {
                    self.last_commit += 1;
                    let key = Key::new(&[COMMITS]).with(Part::Number(self.last_commit));
                    self.rows.insert(key, Value::Bytes(bytes));
                }
            }
        }
    }

    /// Takes a lock if it is free.
    pub fn try_lock(&mut self, name: &str) -> LockResult {
        let holder = self.locks.entry(name.to_owned()).or_default();
        if holder.strong_count() > 0 {
            return LockResult::Busy;
        }
        let lock = Rc::new(());
        *holder = Rc::downgrade(&lock);
        LockResult::Held(Box::new(lock))
    }
}

/// Each transaction completes during the call.
impl Backend for Rc<RefCell<Memory>> {
    fn transact(&self, transaction: Transaction) -> Pending<Result<Fetched>> {
        let prepared = self.borrow().prepare(transaction);
        Box::pin(ready(prepared.map(|(writes, ranges)| {
            let mut memory = self.borrow_mut();
            memory.apply(writes);
            memory.read(ranges)
        })))
    }

    fn try_lock(&self, name: &str) -> Pending<LockResult> {
        Box::pin(ready(self.borrow_mut().try_lock(name)))
    }
}
