//! Runs the Rust samples of the manual and the READMEs as doctests.
//!
//! This is a separate crate because a published crate cannot include files from outside its folder.

#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../../../crdt/README.md")]
    struct CrdtReadme;

    #[doc = include_str!("../../../crates/sync/README.md")]
    struct SyncReadme;

    #[doc = include_str!("../../../crates/client/README.md")]
    struct ClientReadme;

    #[doc = include_str!("../../../docs/getting-started/rust.md")]
    struct GettingStarted;

    #[doc = include_str!("../../../docs/guides/rust.md")]
    struct Guide;

    #[doc = include_str!("../../../docs/guides/rust-client.md")]
    struct ClientGuide;

    #[doc = include_str!("../../../docs/guides/rust-encryption.md")]
    struct EncryptionGuide;

    #[doc = include_str!("../../../docs/upgrading/rust.md")]
    struct Upgrading;
}
