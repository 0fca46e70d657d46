//! Bounds the memory in the buffers of a relay's connections and requests, for each user and in total.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The user whose memory limit a buffer (a [`Charge`]) counts towards.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    /// All connections that have not logged in. They share the limit of one user.
    Anonymous,
    User(Arc<str>),
}

/// The per-user and total limits on buffer memory, and the current usage. Clones share this state.
#[derive(Debug, Clone)]
pub struct BufferBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    user_max: u64,
    total_max: u64,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    holders: BTreeMap<Holder, u64>,
    total: u64,
}

/// The memory limit, in bytes, that growing a buffer (a [`Charge`]) would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BufferLimit {
    /// The limit for one user.
    User(u64),
    /// The limit for all users.
    Total(u64),
}

/// Memory that counts towards a [`BufferBudget`] until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: BufferBudget,
    holder: Holder,
    bytes: u64,
}

impl BufferBudget {
    /// Creates a budget with a per-user and a total limit, in bytes. A relay without authentication cannot
    /// distinguish users, and should pass the same value for both.
    pub fn new(user_max: u64, total_max: u64) -> Self {
        Self(Arc::new(Shared {
            user_max,
            total_max,
            used: Mutex::default(),
        }))
    }

    /// Creates a zero-byte memory reservation for a user. Pass `None` for a client that has not logged in.
    pub fn charge(&self, principal: Option<&Arc<str>>) -> Charge {
        Charge {
            budget: self.clone(),
            holder: principal.map_or(Holder::Anonymous, |it| Holder::User(Arc::clone(it))),
            bytes: 0,
        }
    }

    /// The total buffer memory currently reserved by all users, in bytes.
    pub fn used(&self) -> u64 {
        let used = self.0.used.lock();
        used.unwrap_or_else(PoisonError::into_inner).total
    }
}

impl Charge {
    /// The size of this memory reservation, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Resizes this memory reservation. At most half of the per-user limit is charged to the user for one reservation,
    /// so a single buffer may exceed that limit. The full size counts towards the total limit.
    ///
    /// # Errors
    /// If growth would exceed a limit. The charge is then unchanged.
    pub fn resize(&mut self, bytes: u64) -> Result<(), BufferLimit> {
        let Shared {
            user_max,
            total_max,
            ref used,
        } = *self.budget.0;
        let mut used = used.lock().unwrap_or_else(PoisonError::into_inner);
        let own = used.holders.get(&self.holder).copied().unwrap_or(0);
        let own = own - self.bytes.min(user_max / 2) + bytes.min(user_max / 2);
        let total = used.total - self.bytes + bytes;
        if bytes > self.bytes && own > user_max {
            return Err(BufferLimit::User(user_max));
        }
        if bytes > self.bytes && total > total_max {
            return Err(BufferLimit::Total(total_max));
        }
        if own == 0 {
            used.holders.remove(&self.holder);
        } else {
            used.holders.insert(self.holder.clone(), own);
        }
        (used.total, self.bytes) = (total, bytes);
        Ok(())
    }

    pub(crate) fn budget(&self) -> &BufferBudget {
        &self.budget
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.bytes > 0 {
            // Shrinking cannot fail.
            let _ = self.resize(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(budget: &BufferBudget, user: &str, bytes: u64) -> Result<Charge, BufferLimit> {
        let mut charge = budget.charge(Some(&user.into()));
        charge.resize(bytes).map(|()| charge)
    }

    #[test]
    fn per_user_and_total_memory_limits_are_enforced() {
        let budget = BufferBudget::new(100, 220);
        let ada = [50, 50].map(|bytes| take(&budget, "ada", bytes));
        assert_eq!(take(&budget, "ada", 1).err(), Some(BufferLimit::User(100)));
        let _large = take(&budget, "bob", 110).expect("one buffer may exceed the user's limit");
        assert_eq!(
            take(&budget, "eve", 11).err(),
            Some(BufferLimit::Total(220))
        );
        drop(ada);
        assert_eq!(budget.used(), 110);
        assert!(take(&budget, "ada", 50).is_ok());
    }
}
