//! A fixed buffer in WebAssembly memory that JavaScript reads and writes directly.
//!
//! It carries short UTF-16 strings, short byte arrays and the patch of a single remote change, so a keystroke crosses
//! the boundary without allocating. Longer data goes through wasm-bindgen.

use std::cell::RefCell;

use driftwood_crdt::{Touched, Value};
use wasm_bindgen::prelude::*;

/// The size in bytes of each of the buffer's two halves: the argument area and the patch. It must match `ts/hatch.ts`.
const BYTES: usize = 512;
/// The size in bytes of the position and lengths at the start of a `Patch`.
const NUMBERS: usize = 16;
/// The number of UTF-16 code units that fit in a `Patch` after its position and lengths.
const UNITS: usize = (BYTES - NUMBERS) / 2;

/// The memory that JavaScript accesses directly: an area for arguments and results, followed by the patch of one remote change.
#[repr(C, align(8))]
struct SharedBuffer([u8; BYTES], Patch);

/// A single change: position, deleted length, inserted length and a string.
#[repr(C)]
pub(crate) struct Patch {
    numbers: [u32; NUMBERS / 4],
    units: [u16; UNITS],
}

impl Patch {
    /// Writes the position, the deleted length and the inserted length of a change.
    pub(crate) fn put(&mut self, [at, deleted, inserted]: [usize; 3]) {
        // The casts cannot truncate, because WebAssembly memory has 32-bit addresses.
        self.numbers = [at as u32, deleted as u32, inserted as u32, 0];
    }

    /// Writes a change that deletes `deleted` units at `at` and inserts `text`. Returns `false` if the text does not fit.
    pub(crate) fn put_str(&mut self, at: usize, deleted: usize, text: &str) -> bool {
        let mut len = 0;
        match *text.as_bytes() {
            [] => {}
            [letter] => (self.units[0], len) = (letter.into(), 1),
            // A string never has more UTF-16 code units than UTF-8 bytes, so its byte length is a safe bound.
            _ if text.len() > UNITS => return false,
            _ => {
                for unit in text.encode_utf16() {
                    self.units[len] = unit;
                    len += 1;
                }
            }
        }
        self.put([at, deleted, len]);
        true
    }

    /// Writes the changed keys of a map, each after its length. Returns `false` if they do not fit.
    pub(crate) fn put_keys(&mut self, keys: &Touched<String>) -> bool {
        let mut end = 0;
        for key in keys {
            let start = end;
            if start + key.len() >= UNITS {
                return false;
            }
            for unit in key.encode_utf16() {
                end += 1;
                self.units[end] = unit;
            }
            self.units[start] = (end - start) as u16;
            end += 1;
        }
        self.put([0, 0, end]);
        true
    }
}

thread_local! {
    static BUFFER: RefCell<SharedBuffer> = const {
        let (numbers, units) = ([0; NUMBERS / 4], [0; UNITS]);
        RefCell::new(SharedBuffer([0; BYTES], Patch { numbers, units }))
    };
    /// A buffer that is reused for copies of arguments and results, to avoid an allocation per call.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// The last result that was too long for the buffer.
    static OVERFLOW: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The address of the shared buffer, which never moves.
#[wasm_bindgen(js_name = hatch)]
pub fn shared_buffer_address() -> *const u8 {
    BUFFER.with_borrow(|buffer| buffer.0.as_ptr())
}

/// Takes the last result that was too long for the shared buffer.
#[wasm_bindgen(js_name = takeLong)]
pub fn take_overflow() -> Vec<u8> {
    OVERFLOW.take()
}

/// Calls `take` with a copy of the buffer's first `len` bytes. Because it is a copy, `take` may use the shared buffer too.
pub(crate) fn with_bytes<R>(len: usize, take: impl FnOnce(&[u8]) -> R) -> R {
    let mut scratch = SCRATCH.take();
    scratch.clear();
    BUFFER.with_borrow(|buffer| scratch.extend_from_slice(&buffer.0[..len.min(BYTES)]));
    let taken = take(&scratch);
    SCRATCH.set(scratch);
    taken
}

/// Calls `take` with the first `len` bytes and the patch. The buffer is borrowed during the call.
pub(crate) fn with_buffer<R>(len: usize, take: impl FnOnce(&[u8], &mut Patch) -> R) -> R {
    BUFFER.with_borrow_mut(|SharedBuffer(bytes, patch)| take(&bytes[..len.min(BYTES)], patch))
}

/// Passes the bytes that `put` writes to JavaScript, and returns their length. If they do not fit in the shared buffer,
/// JavaScript fetches them with [`take_overflow`].
pub(crate) fn write_result(put: impl FnOnce(&mut Vec<u8>)) -> usize {
    SCRATCH.with_borrow_mut(|scratch| {
        scratch.clear();
        put(scratch);
        let len = scratch.len();
        if len > BYTES {
            OVERFLOW.set(std::mem::take(scratch));
        } else {
            BUFFER.with_borrow_mut(|buffer| buffer.0[..len].copy_from_slice(scratch));
        }
        len
    })
}

/// Decodes `len` UTF-16 code units of the buffer, starting at code unit `start`. Returns `None` for a lone surrogate.
pub(crate) fn string(start: usize, len: usize) -> Option<String> {
    BUFFER.with_borrow(|buffer| {
        let (pairs, _) = buffer.0.get(2 * start..2 * (start + len))?.as_chunks();
        let mut text = String::with_capacity(len);
        for letter in char::decode_utf16(pairs.iter().copied().map(u16::from_le_bytes)) {
            text.push(letter.ok()?);
        }
        Some(text)
    })
}

/// Like [`string`], for the start of the buffer, and passes the result to `take`. A single character needs no allocation.
#[inline(always)]
pub(crate) fn with_str<R>(len: usize, take: impl FnOnce(&str) -> R) -> Option<R> {
    let (mut short, long) = ([0; 4], (len > 1).then(|| string(0, len)));
    let text = match &long {
        Some(long) => long.as_deref()?,
        None if len == 0 => "",
        None => {
            let unit = BUFFER
                .with_borrow(|SharedBuffer(bytes, _)| u16::from_le_bytes([bytes[0], bytes[1]]));
            char::from_u32(unit.into())?.encode_utf8(&mut short)
        }
    };
    Some(take(text))
}

/// Reads a scalar that `putValue` in `ts/hatch.ts` wrote. A string starts at code unit `start`.
#[allow(
    clippy::cast_sign_loss,
    reason = "the TypeScript wrapper passes a non-negative length"
)]
pub(crate) fn value(start: usize, tag: u8, number: f64) -> Option<Value> {
    Some(match tag {
        0 => Value::Null,
        1 => Value::Bool(number != 0.0),
        2 => crate::platform::convert::number(number),
        _ => Value::String(string(start, number as usize)?),
    })
}
