//! The keys of a document's maps, as they are kept.

/// A key. Up to 15 bytes take no memory of their own, and a longer one is shared by its copies: a page of blocks has the same few
/// short keys many thousand times.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) type KeyString = ecow::EcoString;

/// In a browser what is loaded counts more than what is computed.
#[cfg(target_arch = "wasm32")]
pub(crate) type KeyString = String;

/// The first so many bytes of a key, and others after them; `None` unless that is quickly made, and UTF-8 for sure.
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
impl crate::KeyPrefix for KeyString {
    fn rank(&self) -> u64 {
        self.as_str().rank()
    }
}
