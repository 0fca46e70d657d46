//! Data structures and algorithms that do not depend on the protocol's messages.

pub(crate) mod congestion;
pub(crate) mod peer_version;
pub(crate) mod rate_limit;
pub(crate) mod reassembly;
pub(crate) mod riblt;
pub(crate) mod timer;
pub(crate) mod version_patch;
pub(crate) mod version_sketch;
