//! The names of release 0.1.0 that have since been replaced.

pub use crate::algo::rate_limit::RateLimiter as Meters;
pub use crate::base::limits::{Rate as Pace, RateLimit as Allowance};
pub use crate::base::purge_record::{PurgeId as MarkId, PurgeRecord as Mark};
pub use crate::protocol::message::{
    FeedEntry as Listed, FeedPage as Changes, PurgeRecords as Marks,
};

impl crate::node::Node {
    /// The name of [`Self::purge_record`] in release 0.1.0, kept for compatibility.
    #[doc(hidden)]
    pub fn mark(&self, document: &crate::base::ids::DocumentName) -> Option<&Mark> {
        self.purge_record(document)
    }
}
