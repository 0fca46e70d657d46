//! The hatch: a piece of memory that both sides know.
//!
//! Short strings, in UTF-16, and short bytes are handed through it, and what one change from elsewhere did. So a
//! keystroke and its delta allocate nothing on their way. What is longer goes the general way.

use std::cell::RefCell;

use driftwood_crdt::Value;
use wasm_bindgen::prelude::*;

/// How many bytes each part of it has; `ts/hatch.ts` says the same.
const BYTES: usize = 512;
/// How many of them are for numbers where a change is told.
const NUMBERS: usize = 16;
/// How many code units the rest has.
const UNITS: usize = (BYTES - NUMBERS) / 2;

/// Aligned for numbers. First what is handed in and out, then what is told.
#[repr(C, align(8))]
struct Hatch([u8; BYTES], Told);

/// What a single change did: where, how much went, how much came, and a string.
#[repr(C)]
pub(crate) struct Told {
    numbers: [u32; NUMBERS / 4],
    units: [u16; UNITS],
}

impl Told {
    /// Puts the numbers.
    pub(crate) fn put(&mut self, [at, deleted, inserted]: [usize; 3]) {
        // No text or list is longer than memory.
        self.numbers = [at as u32, deleted as u32, inserted as u32, 0];
    }

    /// Puts a string, and its length as the last number; whether it fits.
    pub(crate) fn put_str(&mut self, at: usize, deleted: usize, text: &str) -> bool {
        let mut len = 0;
        match *text.as_bytes() {
            [] => {}
            [letter] => (self.units[0], len) = (letter.into(), 1),
            // Of UTF-8 no byte is more than one code unit.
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
}

thread_local! {
    static HATCH: RefCell<Hatch> = const {
        let (numbers, units) = ([0; NUMBERS / 4], [0; UNITS]);
        RefCell::new(Hatch([0; BYTES], Told { numbers, units }))
    };
    /// Room for bytes on their way, which is used again.
    static ROOM: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// What did not fit.
    static LONG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Where it is in the module's memory. It stays there.
#[wasm_bindgen]
pub fn hatch() -> *const u8 {
    HATCH.with_borrow(|hatch| hatch.0.as_ptr())
}

/// The bytes that did not fit, once.
#[wasm_bindgen(js_name = takeLong)]
pub fn take_long() -> Vec<u8> {
    LONG.take()
}

/// Calls with the first bytes. Whoever is called may use the hatch.
pub(crate) fn with_bytes<R>(len: usize, take: impl FnOnce(&[u8]) -> R) -> R {
    let mut room = ROOM.take();
    room.clear();
    HATCH.with_borrow(|hatch| room.extend_from_slice(&hatch.0[..len.min(BYTES)]));
    let taken = take(&room);
    ROOM.set(room);
    taken
}

/// Calls with the first bytes as they are there, and with where to tell what came of them. Nobody else may use the
/// hatch meanwhile.
pub(crate) fn with_hatch<R>(len: usize, take: impl FnOnce(&[u8], &mut Told) -> R) -> R {
    HATCH.with_borrow_mut(|Hatch(bytes, told)| take(&bytes[..len.min(BYTES)], told))
}

/// Hands out the bytes that are put, and gives their length: the other side takes what is longer than the hatch by
/// [`take_long`].
pub(crate) fn hand_out(put: impl FnOnce(&mut Vec<u8>)) -> usize {
    ROOM.with_borrow_mut(|room| {
        room.clear();
        put(room);
        let len = room.len();
        if len > BYTES {
            LONG.set(std::mem::take(room));
        } else {
            HATCH.with_borrow_mut(|hatch| hatch.0[..len].copy_from_slice(room));
        }
        len
    })
}

/// The code units from `start` on.
fn units(hatch: &Hatch, start: usize, len: usize) -> impl Iterator<Item = u16> + '_ {
    let pairs = hatch.0.chunks_exact(2).skip(start).take(len);
    pairs.map(|pair| u16::from_le_bytes([pair[0], pair[1]]))
}

/// The string of `len` code units from `start` on; `None` if it has half a surrogate pair.
pub(crate) fn string(start: usize, len: usize) -> Option<String> {
    HATCH.with_borrow(|hatch| {
        char::decode_utf16(units(hatch, start, len))
            .collect::<Result<_, _>>()
            .ok()
    })
}

/// As [`string`] of the first code units; a single character takes no memory.
#[inline(always)]
pub(crate) fn with_str<R>(len: usize, take: impl FnOnce(&str) -> R) -> Option<R> {
    let (mut short, long) = ([0; 4], (len > 1).then(|| string(0, len)));
    let text = match &long {
        Some(long) => long.as_deref()?,
        None if len == 0 => "",
        None => {
            let unit =
                HATCH.with_borrow(|Hatch(bytes, _)| u16::from_le_bytes([bytes[0], bytes[1]]));
            char::from_u32(unit.into())?.encode_utf8(&mut short)
        }
    };
    Some(take(text))
}

/// A value of the kinds that come most: what `handIn` in `ts/hatch.ts` says it is, its string from `start` on.
#[allow(clippy::cast_sign_loss, reason = "the facade gives a length")]
pub(crate) fn value(start: usize, tag: u8, number: f64) -> Option<Value> {
    Some(match tag {
        0 => Value::Null,
        1 => Value::Bool(number != 0.0),
        2 => crate::platform::convert::number(number),
        _ => Value::String(string(start, number as usize)?),
    })
}
