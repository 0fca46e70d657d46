//! General-purpose data structures and helpers, with no knowledge of CRDTs.

pub mod checksum;
pub(crate) mod chunked_vec;
mod hash;
pub(crate) mod key;
pub mod ordered;
mod slab;

pub(crate) use chunked_vec::{ChunkedVec, Position};
pub(crate) use hash::{hash, mix};
pub use key::KeyPrefix;
pub(crate) use key::KeyString;
pub(crate) use slab::Slab;

/// Wraps an iterator to hide its specialized methods, such as `fold`, which would otherwise be compiled again for
/// each adapter. This reduces WebAssembly code size. Native builds return the iterator unchanged.
#[cfg(target_arch = "wasm32")]
pub(crate) fn plain<I: Iterator>(items: I) -> Opaque<I> {
    Opaque(items)
}

#[cfg(not(target_arch = "wasm32"))]
pub(crate) fn plain<I: Iterator>(items: I) -> I {
    items
}

#[cfg(target_arch = "wasm32")]
#[derive(Clone)]
pub(crate) struct Opaque<I>(I);

#[cfg(target_arch = "wasm32")]
impl<I: Iterator> Iterator for Opaque<I> {
    type Item = I::Item;

    #[inline(never)]
    fn next(&mut self) -> Option<I::Item> {
        self.0.next()
    }
}

#[cfg(target_arch = "wasm32")]
impl<I: DoubleEndedIterator> DoubleEndedIterator for Opaque<I> {
    #[inline(never)]
    fn next_back(&mut self) -> Option<I::Item> {
        self.0.next_back()
    }
}
