//! Memory for much that comes at once.

use std::arch::wasm32::memory_size;
use std::cell::Cell;

/// Bytes of memory for a byte of what comes, about; and the most that is asked for.
const FACTOR: usize = 64;
const MOST: usize = 16 << 20;

thread_local! {
    /// How many pages of memory there were when somebody looked last.
    static PAGES: Cell<usize> = const { Cell::new(0) };
}

/// Looks whether the memory has grown, and if so lets it grow by an eighth more: what writes much in small steps would have it
/// grow by a page at a time.
pub(crate) fn keep_ahead() {
    const PAGE: usize = 64 << 10;
    let pages = memory_size::<0>();
    if PAGES.replace(pages) < pages {
        reserve(pages / 8 * PAGE);
        PAGES.set(memory_size::<0>());
    }
}

/// Lets the memory grow once by what so many bytes will take, and not 64 KiB at a time: each time takes the browser 0.2 ms, and
/// now and then it collects its garbage for it.
pub(crate) fn make(bytes: usize) {
    reserve(bytes.saturating_mul(FACTOR).min(MOST));
}

fn reserve(bytes: usize) {
    let mut room = Vec::<u8>::new();
    // Where there is no more, what needs it will say so.
    let _ = room.try_reserve_exact(bytes);
    std::hint::black_box(&room);
}
