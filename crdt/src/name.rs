//! The keys of a document's maps, as they are kept.

/// A key. Up to 15 bytes take no memory of their own, and a longer one is shared by its copies: a page of blocks has the same few
/// short keys many thousand times.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) type Name = ecow::EcoString;

/// In a browser what is loaded counts more than what is computed.
#[cfg(target_arch = "wasm32")]
pub(crate) type Name = String;

#[cfg(not(target_arch = "wasm32"))]
impl crate::Rank for Name {
    fn rank(&self) -> u64 {
        self.as_str().rank()
    }
}
