//! Measures process CPU time and heap allocation.

use cpu_time::ProcessTime;
use peak_alloc::PeakAlloc;
use std::time::Duration;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Returns the CPU time of `work` in milliseconds, and its result. Dropping the result is not timed.
pub fn timed<T>(work: impl FnOnce() -> T) -> (f64, T) {
    let started = clock();
    let made = work();
    (clock().duration_since(started).as_secs_f64() * 1e3, made)
}

/// The symbol of the function that [`timed`] calls before and after the work. callgrind dumps its counts there.
pub const CLOCK: &str = concat!(module_path!(), "::clock");

#[inline(never)]
fn clock() -> ProcessTime {
    ProcessTime::now()
}

/// The CPU time limit for one sample.
#[derive(Clone, Copy)]
pub struct Cap {
    started: ProcessTime,
    limit: Duration,
}

impl Cap {
    /// Starts the time limit now.
    pub fn of(limit: Duration) -> Self {
        Self {
            started: ProcessTime::now(),
            limit,
        }
    }

    /// Whether the time has run out. This makes a system call, so call it sparingly.
    pub fn is_over(&self) -> bool {
        self.started.elapsed() > self.limit
    }

    /// Calls `step` for each item until the time runs out. Returns the number of items processed.
    pub fn each<T>(&self, items: &[T], mut step: impl FnMut(&T)) -> usize {
        // The number of steps between clock checks. It is a compromise, because a step takes milliseconds in some
        // engines and nanoseconds in others.
        const BETWEEN_LOOKS: usize = 128;
        for (number, chunk) in items.chunks(BETWEEN_LOOKS).enumerate() {
            if number > 0 && self.is_over() {
                return number * BETWEEN_LOOKS;
            }
            chunk.iter().for_each(&mut step);
        }
        items.len()
    }
}

/// The heap usage of an operation, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// The bytes still allocated at the end.
    pub held: usize,
    /// The peak allocation.
    pub peak: usize,
}

/// Measures the heap usage of `work`, including its result.
pub fn memory<T>(work: impl FnOnce() -> T) -> (Memory, T) {
    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    let made = work();
    let held = MEMORY.current_usage().saturating_sub(before);
    let peak = MEMORY.peak_usage().saturating_sub(before);
    (Memory { held, peak }, made)
}
