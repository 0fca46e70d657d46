//! Set reconciliation with a rateless invertible Bloom lookup table (Yang, Gilad, Alizadeh, "Practical
//! Rateless Set Reconciliation", SIGCOMM 2024).
//!
//! An item is a keyed 64-bit hash. It is added by XOR to symbol i with a probability of about 1 / (1 + i
//! / 2). The XOR of two sketches is the sketch of their symmetric difference, and any prefix of a sketch
//! is a valid sketch. Decoding d differences takes about 1.4 d symbols (1.8 d for d = 8). Unlike in the
//! paper, symbols have no count, because each side recognises its own items.

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeSet;

use crate::base::hash::{GOLDEN, HashKey, mix};

/// One cell of an invertible Bloom lookup table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Symbol {
    /// The XOR of all items in this symbol.
    pub sum: u64,
    /// The XOR of the items' checksums.
    pub check: u32,
}

impl Symbol {
    pub(crate) fn write(self, out: &mut Writer) {
        out.u64_le(self.sum);
        out.raw(&self.check.to_le_bytes());
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let sum = input.u64_le()?;
        let mut check = [0; 4];
        check.copy_from_slice(input.raw(4)?);
        Ok(Self {
            sum,
            check: u32::from_le_bytes(check),
        })
    }

    fn add(&mut self, other: Self) {
        self.sum ^= other.sum;
        self.check ^= other.check;
    }

    fn of(item: u64) -> Self {
        Self {
            sum: item,
            check: check(item),
        }
    }

    /// The symbol's item, if it holds exactly one.
    fn item(self) -> Option<u64> {
        (self != Self::default() && self.check == check(self.sum)).then_some(self.sum)
    }
}

/// A sketch of a set: the first symbols of its rateless invertible Bloom lookup table.
#[derive(Clone, Debug)]
pub(crate) struct Sketch {
    secret: HashKey,
    symbols: Vec<Symbol>,
}

impl Sketch {
    /// The sketch of the empty set, with `len` symbols.
    pub(crate) fn new(secret: HashKey, len: usize) -> Self {
        let symbols = vec![Symbol::default(); len];
        Self { secret, symbols }
    }

    pub(crate) fn secret(&self) -> HashKey {
        self.secret
    }

    pub(crate) fn symbols(&self) -> &[Symbol] {
        &self.symbols
    }

    /// Adds an absent item or removes a present one. O(log symbols).
    pub(crate) fn toggle(&mut self, item: u64) {
        let len = self.symbols.len();
        for place in SymbolIndexes::of(item).take_while(|&place| place < len) {
            self.symbols[place].add(Symbol::of(item));
        }
    }
}

/// Decodes the symmetric difference of two sets; `None` if it needs more symbols. O(symbols · log
/// symbols).
pub(crate) fn solve(ours: &[Symbol], theirs: &[Symbol]) -> Option<BTreeSet<u64>> {
    let pairs = ours.iter().zip(theirs);
    let mut symbols: Vec<Symbol> = pairs
        .map(|(&symbol, &other)| {
            let mut difference = symbol;
            difference.add(other);
            difference
        })
        .collect();
    let len = symbols.len();
    let mut found = BTreeSet::new();
    let mut changed: Vec<usize> = (0..len).collect();
    // Limit the number of decoded items, because malformed symbols could yield items forever.
    let mut left = len;
    while let Some(place) = changed.pop() {
        let Some(item) = symbols[place].item() else {
            continue;
        };
        left = left.checked_sub(1)?;
        // A symbol with several items can pass the checksum by chance. The false item that it yields is later decoded a
        // second time, which removes it again.
        if !found.remove(&item) {
            found.insert(item);
        }
        for place in SymbolIndexes::of(item).take_while(|&place| place < len) {
            symbols[place].add(Symbol::of(item));
            changed.push(place);
        }
    }
    let is_empty = |symbol: &Symbol| *symbol == Symbol::default();
    (len > 0 && symbols.iter().all(is_empty)).then_some(found)
}

/// The ascending indexes of the symbols that contain an item. The first is always 0.
pub(super) struct SymbolIndexes {
    state: u64,
    next: u64,
}

impl SymbolIndexes {
    pub(super) fn of(item: u64) -> Self {
        Self {
            state: item,
            next: 0,
        }
    }
}

impl Iterator for SymbolIndexes {
    type Item = usize;

    /// The gap after index i is (i + 3/2)(u^(-1/2) - 1), rounded up, for a random u in (0, 1]. IEEE 754
    /// division and square root give the same result on every machine.
    #[allow(clippy::cast_sign_loss)] // The gap is never negative, and the cast saturates.
    fn next(&mut self) -> Option<usize> {
        let place = self.next;
        let random = ((mix(self.state) >> 11) + 1) as f64 / (1u64 << 53) as f64;
        self.state = self.state.wrapping_add(GOLDEN);
        let gap = (place as f64 + 1.5) * (1.0 / random.sqrt() - 1.0);
        self.next = place.saturating_add((gap.ceil() as u64).max(1));
        usize::try_from(place).ok()
    }
}

/// The checksum that identifies a symbol with a single item.
fn check(item: u64) -> u32 {
    (mix(!item) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::base::hash;
    use crate::base::ids::DocumentName;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    const SECRET: HashKey = HashKey([1, 2]);

    fn sketch(items: impl IntoIterator<Item = u64>, len: usize) -> Sketch {
        let mut sketch = Sketch::new(SECRET, len);
        items.into_iter().for_each(|item| sketch.toggle(item));
        sketch
    }

    /// The number of symbols needed to decode the difference.
    fn needed(ours: &Sketch, theirs: &Sketch) -> Option<usize> {
        let (ours, theirs) = (ours.symbols(), theirs.symbols());
        let lens = std::iter::successors(Some(1), |len| Some(len + len / 50 + 1));
        let mut lens = lens.take_while(|&len| len <= ours.len());
        lens.find(|&len| solve(&ours[..len], &theirs[..len]).is_some())
    }

    #[test]
    fn siphash_matches_the_reference_test_vector() {
        // The test vector from the appendix of the `SipHash` paper: the message is the bytes 0 to 14, and the key
        // is the bytes 0 to 15.
        let key = [0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908];
        let rest: Vec<u8> = (8..15).collect();
        let hash = hash::siphash(key, key[0], &rest);
        assert_eq!(hash, 0xa129_ca61_49be_45e5);
    }

    #[test]
    fn item_hash_depends_on_document_name_version_digest_and_key() {
        let name = |text: &str| DocumentName::new(text).expect("the document name is valid");
        let items = [
            SECRET.item(&name("a"), 1),
            SECRET.item(&name("b"), 1),
            SECRET.item(&name("a"), 2),
            SECRET.item(&name("a\0"), 1),
            HashKey([1, 3]).item(&name("a"), 1),
            HashKey([2, 2]).item(&name("a"), 1),
        ];
        assert_eq!(items.iter().collect::<BTreeSet<_>>().len(), items.len());
    }

    #[test]
    fn symbol_indexes_follow_the_expected_distribution() {
        const ITEMS: u64 = 20_000;
        let mut hits = vec![0u64; 256];
        for item in 0..ITEMS {
            let places = SymbolIndexes::of(mix(item)).take_while(|&place| place < 256);
            places.for_each(|place| hits[place] += 1);
        }
        assert_eq!(hits[0], ITEMS);
        for place in [1, 2, 10, 100, 255] {
            let wanted = ITEMS as f64 / (1.0 + place as f64 / 2.0);
            let found = hits[place] as f64;
            // An item is in symbol 1 with a probability of 0.64 instead of the ideal 2/3, because indexes are rounded.
            // The error is smaller for later symbols.
            let off = (found - wanted).abs();
            let most = 0.05 * wanted + 4.0 * wanted.sqrt();
            assert!(off < most, "{place}: {found} for {wanted}");
        }
    }

    #[test]
    fn symbols_needed_per_difference_stay_within_expected_bounds() {
        for (differ, most) in [(0, 1.0), (1, 1.0), (10, 3.0), (100, 1.8), (1_000, 1.5)] {
            let common = (0..5_000).map(mix);
            let more = (10_000..10_000 + differ).map(mix);
            let (ours, theirs) = (
                sketch(common.clone(), 2_000),
                sketch(common.chain(more), 2_000),
            );
            let len = needed(&ours, &theirs).expect("2,000 symbols suffice");
            let bound = most * differ.max(1) as f64;
            assert!(len as f64 <= bound, "{differ} items took {len} symbols");
        }
    }

    #[test]
    fn decoding_random_symbols_terminates_and_fails() {
        for seed in 0..200 {
            let noise = |at: u64| Symbol {
                sum: mix(seed * 1_000 + at),
                // Every second symbol has a valid checksum, so it appears to hold a single item.
                check: if at.is_multiple_of(2) {
                    check(mix(seed * 1_000 + at))
                } else {
                    7
                },
            };
            let theirs: Vec<Symbol> = (0..100).map(noise).collect();
            assert_eq!(solve(&[Symbol::default(); 100], &theirs), None);
        }
    }

    proptest! {
        #[test]
        fn decoding_yields_the_symmetric_difference(
            common in proptest::collection::btree_set(any::<u64>(), 0..200),
            ours in proptest::collection::btree_set(any::<u64>(), 0..40),
            theirs in proptest::collection::btree_set(any::<u64>(), 0..40),
        ) {
            let union = |more: &std::collections::BTreeSet<u64>| &common | more;
            let (left, right) = (union(&ours), union(&theirs));
            let wanted: BTreeSet<u64> = left.symmetric_difference(&right).copied().collect();
            let (a, b) = (sketch(left, 600), sketch(right, 600));
            for len in [600, needed(&a, &b).expect("600 symbols suffice")] {
                let found = solve(&a.symbols()[..len], &b.symbols()[..len]);
                prop_assert_eq!(found.as_ref(), Some(&wanted));
            }
        }

        #[test]
        fn incrementally_updated_sketch_equals_a_rebuilt_sketch(
            steps in proptest::collection::vec(0..20u64, 0..100),
        ) {
            let mut kept = Sketch::new(SECRET, 64);
            let mut items = std::collections::BTreeSet::new();
            for item in steps.into_iter().map(mix) {
                kept.toggle(item);
                if !items.remove(&item) {
                    items.insert(item);
                }
            }
            let anew = sketch(items.clone(), 64);
            prop_assert_eq!(kept.symbols(), anew.symbols());
            let short = sketch(items, 9);
            prop_assert_eq!(&kept.symbols()[..9], short.symbols());
        }
    }
}
