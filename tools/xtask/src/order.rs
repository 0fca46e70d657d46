//! Orders the functions of a wasm module so that similar ones are adjacent, which improves gzip compression.
//!
//! gzip finds repetitions only within 32 KiB. Instances of one generic function are similar, but the linker places them far apart.

use crate::normalise;
use crate::wasm::{self, Function};
use anyhow::Result;
use std::collections::BTreeSet;

/// Functions are compared by their n-grams of `PIECE` bytes, which are hashed into `KINDS` buckets.
const PIECE: usize = 5;
const KINDS: u32 = 1 << 20;

/// An n-gram that occurs in this many functions is ignored: it does not distinguish them, and is slow to count.
const COMMON: usize = 1_500;

/// When choosing the next function, similarity to an already placed function counts less the further back that function
/// is. Its weight is multiplied by `FADE` for each later function, and divided by e for each `FADE_BYTES` of later
/// code.
const FADE: f32 = 0.98;
const FADE_BYTES: f32 = 12_000.0;

/// Exponents that normalise the similarity of two functions: it is divided by each function's total n-gram weight
/// raised to `OF_FIRST` or `OF_SECOND`.
const OF_FIRST: f32 = 0.1;
const OF_SECOND: f32 = 0.7;

/// A candidate function's score is divided by its similarity to all functions not yet placed, raised to this power.
const OF_LEFT: f32 = 0.7;

/// Returns the module with each function's new position prefixed to its name, so that wasm-opt can sort by name.
///
/// # Errors
/// The input is not a valid module.
pub(crate) fn by_names(module: &[u8]) -> Result<Vec<u8>> {
    let normalised = normalise::code(module)?;
    let functions = wasm::functions(&normalised)?;
    let mut names = vec![String::new(); functions.len()];
    for (place, function) in by_likeness(&functions).into_iter().enumerate() {
        names[function] = format!("{place:06} {}", functions[function].name);
    }
    wasm::renamed(module, &names)
}

/// Returns the function indices in their new order. It starts with the largest function, and greedily appends the
/// function most similar to the recently placed ones. It prefers a function that resembles few of the remaining ones,
/// because that function would otherwise end up among unrelated code.
fn by_likeness(functions: &[Function]) -> Vec<usize> {
    let shared = Shared::of(functions);
    let mut to_left = shared.with_all();
    let mut to_last = vec![0.0_f32; functions.len()];
    let mut left: Vec<usize> = (0..functions.len()).collect();
    let mut order = Vec::with_capacity(functions.len());
    let mut next = (0..left.len()).max_by_key(|&function| functions[function].code.len());
    while let Some(at) = next {
        let function = left.remove(at);
        order.push(function);
        let fade = FADE / (functions[function].code.len() as f32 / FADE_BYTES).exp();
        for likeness in &mut to_last {
            *likeness *= fade;
        }
        shared.each_with(function, |other, likeness| {
            to_last[other] += likeness;
            to_left[other] -= likeness;
        });
        let worth = |&other: &usize| to_last[other] / (to_left[other].max(0.0) + 1.0).powf(OF_LEFT);
        let best = left.iter().map(worth).enumerate();
        next = best.max_by(|a, b| a.1.total_cmp(&b.1)).map(|(at, _)| at);
    }
    order
}

/// An index of the n-grams that functions share.
struct Shared {
    /// The n-gram buckets of each function.
    kinds: Vec<Vec<usize>>,
    /// For each bucket, the functions that contain it and its weight.
    users: Vec<(Vec<usize>, f32)>,
    /// Each function's two normalisation factors for similarity scores: one for when it is first in a pair, one for
    /// when it is second.
    parts: Vec<[f32; 2]>,
}

impl Shared {
    fn of(functions: &[Function]) -> Self {
        let kinds: Vec<Vec<usize>> = functions.iter().map(|f| kinds_of(f.code)).collect();
        let mut users = vec![(Vec::new(), 0.0); KINDS as usize];
        for (function, kinds) in kinds.iter().enumerate() {
            for &kind in kinds {
                users[kind].0.push(function);
            }
        }
        // Rare n-grams get the highest weight, as in inverse document frequency.
        for (users, weight) in &mut users {
            if users.len() >= COMMON {
                users.clear();
            } else {
                let rarity = functions.len() as f32 / (users.len() + 1) as f32;
                *weight = rarity.ln().max(0.0).powi(2);
            }
        }
        let parts = kinds.iter().map(|kinds| {
            let all: f32 = kinds.iter().map(|&kind| users[kind].1).sum();
            [OF_FIRST, OF_SECOND].map(|power| all.max(1.0).powf(-power))
        });
        let parts = parts.collect();
        Self {
            kinds,
            users,
            parts,
        }
    }

    /// Calls `each` with a function and a similarity score, for every n-gram that the function shares with `first`.
    fn each_with(&self, first: usize, mut each: impl FnMut(usize, f32)) {
        for &kind in &self.kinds[first] {
            let (users, weight) = &self.users[kind];
            let weight = weight * self.parts[first][0];
            for &second in users {
                each(second, weight * self.parts[second][1]);
            }
        }
    }

    /// Returns each function's total similarity to all other functions.
    fn with_all(&self) -> Vec<f32> {
        let mut sums = vec![0.0; self.kinds.len()];
        for (users, weight) in &self.users {
            let all: f32 = users.iter().map(|&first| self.parts[first][0]).sum();
            for &second in users {
                let [own, part] = self.parts[second];
                sums[second] += weight * (all - own) * part;
            }
        }
        sums
    }
}

/// Returns the distinct n-gram buckets of a function body.
fn kinds_of(code: &[u8]) -> Vec<usize> {
    let kinds: BTreeSet<usize> = code
        .windows(PIECE)
        .map(|piece| {
            let hash = piece.iter().fold(0_u32, |hash, &byte| {
                (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
            });
            ((hash ^ (hash >> 15)) % KINDS) as usize
        })
        .collect();
    kinds.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordering_places_similar_wasm_functions_next_to_each_other() {
        let sources: [&[u8]; 6] = [
            b"one thing is this, and there it ends, at last",
            b"nobody knows 0123456789 of those numbers",
            b"one thing is this, or so, and there it ends",
            b"nobody knew 0123456789 of these numbers",
            b"one thing is that, and here it ends",
            b"x",
        ];
        let functions = sources.map(|code| Function {
            code,
            ..Function::default()
        });
        let order = by_likeness(&functions);
        assert_eq!(order.iter().collect::<BTreeSet<_>>().len(), 6, "{order:?}");
        let place = |function| order.iter().position(|&other| other == function).unwrap();
        assert_eq!(place(0), 0);
        assert!(place(2) < 3 && place(4) < 3, "{order:?}");
        assert_eq!(place(1).abs_diff(place(3)), 1, "{order:?}");
    }
}
