//! The cursor of a workspace's listing: the [head](crate::Node::set_change_head) of the relay's change numbers.
//!
//! The head rises with documents that the client may not read, so it is salted with the time and encrypted. A cursor starts with a
//! keyed hash of the salt and the head, which authenticates them and selects their mask.

use crate::base::hash::siphash;
use crate::state::context::Context;

/// The head, and four bytes of salt.
type Content = [u8; 12];

fn toggle_mask(key: [u64; 2], tag: u64, content: &mut Content) {
    let mask = [[0], [1]].map(|half| siphash(key, tag, &half).to_le_bytes());
    for (byte, mask) in content.iter_mut().zip(mask.as_flattened()) {
        *byte ^= mask;
    }
}

/// The cursor is empty until the relay has a head.
pub(super) fn encode(cx: &Context) -> Vec<u8> {
    let Some((key, head)) = cx.change_head else {
        return Vec::new();
    };
    let mut content = Content::default();
    content[..8].copy_from_slice(&head.to_le_bytes());
    content[8..].copy_from_slice(&(cx.now.as_millis() as u32).to_le_bytes());
    let tag = siphash(key, 0, &content);
    toggle_mask(key, tag, &mut content);
    [&tag.to_le_bytes()[..], &content].concat()
}

/// Returns `None` unless the cursor was made with the current key.
pub(super) fn decode(cx: &Context, cursor: &[u8]) -> Option<u64> {
    let ((key, _), (tag, content)) = (cx.change_head?, cursor.split_first_chunk()?);
    let (tag, mut content) = (u64::from_le_bytes(*tag), Content::try_from(content).ok()?);
    toggle_mask(key, tag, &mut content);
    let head = u64::from_le_bytes(*content.first_chunk()?);
    (siphash(key, 0, &content) == tag).then_some(head)
}
