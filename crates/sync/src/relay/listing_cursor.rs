//! The cursor of a workspace's listing: a position in this process's change feed.
//!
//! The position is encrypted, because it counts the changes of documents that the client may not read. The first half of a cursor
//! is a keyed hash of the position, which authenticates it and selects the mask for the second half.

use crate::base::hash::siphash;
use crate::state::context::Context;

fn hash(cx: &Context, value: u64, purpose: u8) -> u64 {
    let mut context = [purpose; 17];
    context[1..9].copy_from_slice(&cx.config.node.0.to_le_bytes());
    context[9..].copy_from_slice(&cx.store_epoch.unwrap_or(0).to_le_bytes());
    siphash(cx.config.secret().0, value, &context)
}

/// A relay on a shared store has no feed, and its cursors are empty.
pub(super) fn encode(cx: &Context, position: u64) -> Vec<u8> {
    if cx.is_shared() {
        return Vec::new();
    }
    let tag = hash(cx, position, 0);
    let masked = position ^ hash(cx, tag, 1);
    [tag.to_le_bytes(), masked.to_le_bytes()].concat()
}

/// Returns `None` unless this process has made the cursor in its current epoch.
pub(super) fn decode(cx: &Context, cursor: &[u8]) -> Option<u64> {
    let ([tag, masked], []) = cursor.as_chunks::<8>() else {
        return None;
    };
    let tag = u64::from_le_bytes(*tag);
    let position = u64::from_le_bytes(*masked) ^ hash(cx, tag, 1);
    (hash(cx, position, 0) == tag).then_some(position)
}
