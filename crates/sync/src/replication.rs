//! Replication of one open document, common to clients and relays.

pub(crate) mod ack_requests;
pub(crate) mod acks;
pub(crate) mod catch_up;
pub(crate) mod fork_detection;
pub(crate) mod forward;
pub(crate) mod incoming;
pub(crate) mod opens;
pub(crate) mod packing;
pub(crate) mod presence;
pub(crate) mod sealing;
pub(crate) mod transfer;
pub(crate) mod uplink;
