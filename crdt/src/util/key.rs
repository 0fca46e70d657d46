//! The string type for map keys, and integer prefixes that speed up key comparisons.

/// A key with an order-preserving integer prefix, which maps compare before the full key.
///
/// A smaller key must never have a greater prefix. The default implementation returns a constant,
/// which is always correct.
///
/// ```
/// use driftwood_crdt::primitives::KeyPrefix;
/// assert!("apple".rank() < "apricot".rank());
/// assert_eq!("a long name".rank(), "a long name, too".rank());
///
/// #[derive(PartialEq, Eq, PartialOrd, Ord)]
/// struct Point(i64, i64);
/// impl KeyPrefix for Point {}
/// ```
pub trait KeyPrefix: Ord {
    /// Returns the prefix. O(1).
    fn rank(&self) -> u64 {
        0
    }
}

impl KeyPrefix for [u8] {
    fn rank(&self) -> u64 {
        if let Some(&first) = self.first_chunk() {
            return u64::from_be_bytes(first);
        }
        // For so few bytes, a fold is faster than a copy.
        let bytes = self.iter().rev();
        bytes.fold(0, |rank, &byte| rank >> 8 | u64::from(byte) << 56)
    }
}

impl KeyPrefix for str {
    fn rank(&self) -> u64 {
        self.as_bytes().rank()
    }
}

impl KeyPrefix for String {
    fn rank(&self) -> u64 {
        self.as_str().rank()
    }
}

impl KeyPrefix for Vec<u8> {
    fn rank(&self) -> u64 {
        self.as_slice().rank()
    }
}

impl<T: KeyPrefix + ?Sized> KeyPrefix for &T {
    fn rank(&self) -> u64 {
        (**self).rank()
    }
}

impl<A: KeyPrefix, B: Ord> KeyPrefix for (A, B) {
    fn rank(&self) -> u64 {
        self.0.rank()
    }
}

macro_rules! ranked {
    ($($number:ty),*) => {
        $(impl KeyPrefix for $number {
            fn rank(&self) -> u64 {
                u64::from(*self)
            }
        })*
    };
}

ranked!(bool, char, u8, u16, u32, u64);

/// A map key, stored inline up to 15 bytes and shared between clones otherwise.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) type KeyString = ecow::EcoString;

/// A map key. WebAssembly uses `String` instead of `EcoString` to reduce code size.
#[cfg(target_arch = "wasm32")]
pub(crate) type KeyString = String;

/// Returns the first `kept` bytes of `name` followed by `rest`. This fast path returns `None`
/// unless both keys fit inline, `kept` is a character boundary and `rest` is ASCII.
#[cfg(not(target_arch = "wasm32"))]
#[inline]
pub(crate) fn with_suffix(name: &KeyString, kept: usize, rest: &[u8]) -> Option<KeyString> {
    let is_short = name.is_inline() && kept + rest.len() <= KeyString::INLINE_LIMIT;
    if !is_short || !name.is_char_boundary(kept) {
        return None;
    }
    let mut key = name.clone();
    key.truncate(kept);
    for &byte in rest {
        key.push(byte.is_ascii().then_some(char::from(byte))?);
    }
    Some(key)
}

#[cfg(target_arch = "wasm32")]
pub(crate) fn with_suffix(_: &KeyString, _: usize, _: &[u8]) -> Option<KeyString> {
    None
}

#[cfg(not(target_arch = "wasm32"))]
impl KeyPrefix for KeyString {
    fn rank(&self) -> u64 {
        self.as_str().rank()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::Value;
    use proptest::prelude::*;

    fn values() -> impl Strategy<Value = Value> {
        prop_oneof![
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            (-9..9i64).prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-c]{0,12}".prop_map(Value::from),
            Just(Value::Null),
        ]
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn integer_prefix_of_values_preserves_sort_order(a in values(), b in values()) {
            prop_assert!(a > b || a.rank() <= b.rank());
        }

        #[test]
        fn integer_prefix_of_keys_preserves_sort_order(a in "[a-c\u{0}é]{0,12}", b in "[a-c\u{0}é]{0,12}") {
            if a <= b {
                prop_assert!(a.rank() <= b.rank());
                prop_assert!((a.as_str(), 1).rank() <= (b.as_str(), 0).rank());
            }
        }
    }
}
