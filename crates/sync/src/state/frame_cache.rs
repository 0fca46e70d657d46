//! A relay's cache of encoded `Delta` messages. Clients that reconnect together request the same deltas.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::config::RELAY;
use crate::base::ids::DocumentKey;
use crate::protocol::message::Message;
use crate::protocol::output::Frame;

/// The size of the cache, including overhead.
const BYTES_MAX: usize = 1 << 20;

/// The overhead of one entry, in bytes.
const COST: usize = 160;

/// A document and the memory address of one of its deltas.
type CacheKey = (DocumentKey, usize);

/// Recent frames, keyed by the delta's address. Each entry holds its `Arc`, so the address cannot be
/// reused.
#[derive(Debug, Default)]
pub(crate) struct FrameCache {
    made: BTreeMap<CacheKey, (Arc<[u8]>, Frame)>,
    /// The cache keys in eviction order, oldest first.
    order: VecDeque<CacheKey>,
    bytes: usize,
}

impl FrameCache {
    /// The frame for a delta. O(log entries) on a hit, and O(bytes) otherwise.
    pub(crate) fn of(&mut self, key: DocumentKey, delta: &Arc<[u8]>) -> Frame {
        if !RELAY {
            return encode(key, delta);
        }
        let which = (key, delta.as_ptr() as usize);
        if let Some((_, frame)) = self.made.get(&which) {
            return Arc::clone(frame);
        }
        let frame = encode(key, delta);
        self.keep(which, delta, &frame);
        frame
    }

    fn keep(&mut self, which: CacheKey, delta: &Arc<[u8]>, frame: &Frame) {
        let cost = |delta: &[u8], frame: &[u8]| delta.len() + frame.len() + COST;
        self.bytes += cost(delta, frame);
        self.made
            .insert(which, (Arc::clone(delta), Arc::clone(frame)));
        self.order.push_back(which);
        while self.bytes > BYTES_MAX {
            let Some((delta, frame)) = self
                .order
                .pop_front()
                .and_then(|oldest| self.made.remove(&oldest))
            else {
                return;
            };
            self.bytes -= cost(&delta, &frame);
        }
    }
}

fn encode(key: DocumentKey, delta: &Arc<[u8]>) -> Frame {
    let message = Message::Delta {
        channel: key,
        delta: Arc::clone(delta),
    };
    message.encode()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::DocumentName;
    use crate::state::document::Documents;

    fn key() -> DocumentKey {
        Documents::default().add(DocumentName::new("trip").expect("the document name is valid"))
    }

    #[test]
    fn cached_frame_is_reused_until_it_is_evicted() {
        let (mut frames, key) = (FrameCache::default(), key());
        let delta: Arc<[u8]> = vec![7; 100].into();
        let first = frames.of(key, &delta);
        assert!(Arc::ptr_eq(&first, &frames.of(key, &delta)));
        let other: Arc<[u8]> = vec![8; 100].into();
        assert!(!Arc::ptr_eq(&first, &frames.of(key, &other)));
        assert!(frames.of(key, &other).ends_with(&other));

        let large: Arc<[u8]> = vec![9; BYTES_MAX].into();
        let frame = frames.of(key, &large);
        assert!(frame.ends_with(&large));
        assert_eq!((frames.made.len(), frames.order.len()), (0, 0));
        assert_eq!(frames.bytes, 0, "an oversized frame is not cached");
        assert!(!Arc::ptr_eq(&first, &frames.of(key, &delta)));
    }
}
