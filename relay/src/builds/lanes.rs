//! The queues in which builds wait for memory.
//!
//! Small builds share a sixteenth of `--memory`, so they never wait for a large one. Large builds share a quarter, and one that needs
//! more has that lane to itself. Each lane admits builds in order of arrival, so none starves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_executor::block_on;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::kept::Occupied;

/// The number of bytes that one semaphore permit stands for.
const UNIT: u64 = 1 << 10;

fn permits(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX)
}

struct Lane {
    free: Arc<Semaphore>,
    bytes: u64,
}

impl Lane {
    fn new(bytes: u64) -> Self {
        let count = (permits(bytes) as usize).min(Semaphore::MAX_PERMITS);
        Self {
            free: Arc::new(Semaphore::new(count)),
            bytes: count as u64 * UNIT,
        }
    }
}

pub(super) struct Lanes {
    small: Lane,
    large: Lane,
    reserved: Arc<AtomicU64>,
}

impl Lanes {
    pub(super) fn new(memory: u64) -> Self {
        Self {
            small: Lane::new(memory / 16),
            large: Lane::new(memory / 4),
            reserved: Arc::default(),
        }
    }

    /// The most memory that a small build takes.
    pub(super) fn small_max(&self) -> u64 {
        self.small.bytes / 2
    }

    pub(super) fn reserved(&self) -> u64 {
        self.reserved.load(Ordering::Relaxed)
    }

    /// Waits until `bytes` are free, or the whole lane is.
    pub(super) fn reserve(&self, bytes: u64) -> Reservation {
        let is_small = bytes <= self.small_max();
        let lane = if is_small { &self.small } else { &self.large };
        let permit = Arc::clone(&lane.free).acquire_many_owned(permits(bytes.min(lane.bytes)));
        let permit = block_on(permit).expect("the semaphore is never closed");
        self.reservation(permit, bytes)
    }

    /// Returns `None` unless a lane has `bytes` free now.
    pub(super) fn try_reserve(&self, bytes: u64) -> Option<Reservation> {
        let small = (bytes <= self.small_max()).then_some(&self.small);
        let take = |lane: &Lane| Arc::clone(&lane.free).try_acquire_many_owned(permits(bytes));
        let mut lanes = small.into_iter().chain([&self.large]);
        Some(self.reservation(lanes.find_map(|it| take(it).ok())?, bytes))
    }

    fn reservation(&self, permit: OwnedSemaphorePermit, bytes: u64) -> Reservation {
        self.reserved.fetch_add(bytes, Ordering::Relaxed);
        Reservation {
            occupied: None,
            permit,
            bytes,
            reserved: Arc::clone(&self.reserved),
        }
    }
}

/// Memory that is reserved for a build until this is dropped.
pub(crate) struct Reservation {
    /// The part that kept documents may not borrow.
    pub(super) occupied: Option<Occupied>,
    permit: OwnedSemaphorePermit,
    bytes: u64,
    reserved: Arc<AtomicU64>,
}

impl Reservation {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn shrink_to(&mut self, bytes: u64) {
        let freed = self.bytes.saturating_sub(bytes);
        self.bytes -= freed;
        self.reserved.fetch_sub(freed, Ordering::Relaxed);
        let held = self.permit.num_permits();
        let spare = held.saturating_sub(permits(self.bytes) as usize);
        drop(self.permit.split(spare));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.reserved.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
