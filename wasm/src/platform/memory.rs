//! Grows the WebAssembly memory in large steps, because each growth is slow and may trigger garbage collection.

use std::arch::wasm32::memory_size;
use std::cell::Cell;

/// The estimated memory that decoding needs per encoded byte. `MOST` caps a reservation.
const FACTOR: usize = 64;
const MOST: usize = 16 << 20;
const PAGE: usize = 64 << 10;

thread_local! {
    /// The memory size in pages at the last check.
    static PAGES: Cell<usize> = const { Cell::new(0) };
}

/// If the memory has grown since the last call, grows it again. A small memory doubles, and a large one grows by an eighth.
/// Pages take no physical memory until they are written.
pub(crate) fn grow_ahead() {
    let pages = memory_size::<0>();
    if PAGES.replace(pages) < pages {
        reserve(pages.min(MOST / PAGE).max(pages / 8) * PAGE);
        PAGES.set(memory_size::<0>());
    }
}

/// Grows the memory once for decoding `bytes` bytes.
pub(crate) fn reserve_for(bytes: usize) {
    if bytes > PAGE / FACTOR {
        reserve(bytes.saturating_mul(FACTOR).min(MOST));
    }
}

fn reserve(bytes: usize) {
    let mut scratch = Vec::<u8>::new();
    // If this fails, the real allocation reports it.
    let _ = scratch.try_reserve_exact(bytes);
    std::hint::black_box(&scratch);
}
