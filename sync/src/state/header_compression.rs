//! Who wrote last on a channel, so that their next keystroke need not say who they are.
//!
//! Both ends of a link keep the same list for each document and direction, from the steps that went that way. A step that goes on
//! from one of those travels without its signature, as [`Message::Next`]. What it says instead has to fit an entry, so an end
//! that has lost its list asks again, and takes nobody for another.

use driftwood_crdt::codec::Signature;
use driftwood_crdt::VersionVector;

use crate::base::ids::DocumentKey;
use crate::protocol::message::Message;
use crate::protocol::output::Frame;

/// How many are remembered: part of the protocol.
const WRITERS_MAX: usize = 16;

/// The last steps of those who wrote last, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct HeaderTable(Vec<LastWrite>);

/// What is kept of a step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastWrite {
    signature: Signature,
    /// The seq of its replica's change before it, and that of its own last one.
    seen: u64,
    last: u64,
}

impl LastWrite {
    /// That of a delta which raises a version to this; `None` if it is no step.
    pub(crate) fn of(delta: &[u8], to: &VersionVector) -> Option<Self> {
        let (signature, seen) = Signature::of(delta)?;
        let last = to.get(signature.replica());
        Some(Self {
            signature,
            seen,
            last,
        })
    }
}

impl HeaderTable {
    /// Takes note of a step; whether it goes on from one that was noted, with the same signature.
    pub(crate) fn note(&mut self, step: LastWrite) -> bool {
        let mut continues = false;
        self.0.retain(|old| {
            continues |= (old.signature, old.last) == (step.signature, step.seen);
            // What follows would fit both.
            let is_alike = old.last == step.last && old.signature.has_initial_of(step.signature);
            !is_alike && old.signature.replica() != step.signature.replica()
        });
        if self.0.len() == WRITERS_MAX {
            self.0.remove(0);
        }
        // Mostly one writes.
        self.0.reserve_exact(1);
        self.0.push(step);
        continues
    }

    /// The step that came without its signature; `None` if it goes on from none that was noted.
    pub(crate) fn sign(&self, unsigned: &[u8]) -> Option<Vec<u8>> {
        let mut steps = self.0.iter().rev();
        steps.find_map(|step| step.signature.sign(unsigned, step.last))
    }
}

/// The message with a step of a document, without its signature.
pub(crate) fn next(channel: DocumentKey, step: &[u8]) -> Frame {
    let step = Signature::leave_out(step).expect("it has a signature");
    let step = step.into();
    Message::Next { channel, step }.encode()
}
