//! Makes glibc's allocator return freed memory to the operating system.
//!
//! Checkpoints and catch-up reads briefly hold whole documents. By default glibc keeps that memory in
//! each thread's arena, so the relay would stay at its peak size. These settings are process-wide,
//! which is why they belong to the program and not to the library.

use std::ffi::c_int;
use std::time::Duration;
use std::{io, thread};

/// The parameter numbers of `mallopt(3)`. Setting either threshold disables glibc's dynamic adjustment of both.
const M_TRIM_THRESHOLD: c_int = -1;
const M_MMAP_THRESHOLD: c_int = -3;
const M_ARENA_MAX: c_int = -8;

/// With at most this much memory, all threads share one arena. One build may take most of such a relay's memory, so the next build
/// must reuse what it has freed, on whichever thread it runs.
const ONE_ARENA_BYTES_MAX: u64 = 2 << 30;

/// The value of both thresholds. It exceeds the largest message, so that ordinary traffic causes no system calls.
const THRESHOLD_BYTES: c_int = 2 << 20;

const TRIM_PERIOD: Duration = Duration::from_secs(5);

// SAFETY: the signatures are those of <malloc.h>. Both functions take only integers, accept any
// value, and lock the arenas that they touch.
#[allow(
    unsafe_code,
    reason = "the standard library does not expose allocator tuning"
)]
unsafe extern "C" {
    safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    safe fn malloc_trim(pad: usize) -> c_int;
}

/// Makes glibc return large blocks to the operating system as soon as they are freed, and other unused memory pages
/// periodically. Call it before other threads start.
pub(crate) fn release_freed_memory(memory_bytes: u64) -> io::Result<()> {
    if memory_bytes <= ONE_ARENA_BYTES_MAX {
        mallopt(M_ARENA_MAX, 1);
    }
    mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, THRESHOLD_BYTES);
    let trim = || loop {
        thread::sleep(TRIM_PERIOD);
        malloc_trim(0);
    };
    thread::Builder::new()
        .name("malloc-trim".into())
        .spawn(trim)
        .map(drop)
}
