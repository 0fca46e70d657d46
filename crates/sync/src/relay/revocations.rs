//! Replication of the list of revocations between linked relays.
//!
//! The list is a map in which the highest value of each subject wins, so merging is idempotent and commutative. A relay
//! forwards each entry that is new to it. When a link comes up, the relays compare one digest per bucket of subjects, and
//! send the buckets that differ. Links are reliable, so the lists of a connected mesh converge without a timer.
//!
//! The messages are notices with a lifetime of zero. A relay that does not know them passes them on and never replays them.

use std::sync::Arc;

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeMap;

use crate::base::error::ErrorCode;
use crate::base::hash::{fnv1a, mix};
use crate::base::ids::LinkId;
use crate::base::revocation::RevocationEntry;
use crate::base::time::Time;
use crate::protocol::control::{Control, NOTICE_BYTES_MAX};
use crate::protocol::event::Event;
use crate::state::context::Context;

/// The first bytes of every revocation message. They identify the message format.
const PREFIX: &[u8] = b"revocations 1\n";

/// The tag of a message with the sender's digests of its revocation list. The receiver replies with [`ANSWER`] if
/// its own digests differ.
const ASK: u8 = 0;
/// The tag of the reply to [`ASK`], with the replier's digests.
const ANSWER: u8 = 1;
const ENTRIES: u8 = 2;

const BUCKETS: usize = 128;

const SUBJECT_BYTES_MAX: usize = 2 << 10;

/// The maximum encoded size of an entry's subject length, value and expiry.
const ENTRY_OVERHEAD_BYTES: usize = 22;

type Digests = [u64; BUCKETS];

/// The revocations that a relay knows.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// The value and expiry of each subject.
    entries: BTreeMap<Vec<u8>, (u64, Time)>,
    /// Counts the notices that were sent, to derive their IDs.
    sent: u64,
}

impl Revocations {
    /// Extracts the revocation message from a notice's payload; `None` if the notice is not about revocations.
    pub(crate) fn message(ttl_ms: u64, payload: &[u8]) -> Option<&[u8]> {
        payload.strip_prefix(PREFIX).filter(|_| ttl_ms == 0)
    }

    /// Starts comparing revocation lists with a relay that has completed the handshake.
    pub(crate) fn join(&mut self, cx: &mut Context, link: LinkId) {
        if cx.config.is_guarded() || !self.entries.is_empty() {
            let digests = self.digests(cx.now);
            self.send(cx, &[link], encode_digests(ASK, &digests));
        }
    }

    /// Merges entries, and forwards the new ones to every relay except their origin.
    pub(crate) fn merge(
        &mut self,
        cx: &mut Context,
        origin: Option<LinkId>,
        mut entries: Vec<RevocationEntry>,
    ) {
        entries.retain(|entry| {
            if entry.subject.len() > SUBJECT_BYTES_MAX {
                let limit = SUBJECT_BYTES_MAX as u64;
                cx.outputs
                    .problem(None, origin, ErrorCode::FrameTooLarge, limit);
                return false;
            }
            let known = self.entries.get(&entry.subject).map(|&(value, _)| value);
            let is_new = entry.expires >= cx.now && known < Some(entry.value);
            if is_new {
                self.entries
                    .insert(entry.subject.clone(), (entry.value, entry.expires));
            }
            is_new
        });
        let others = cx.mesh.iter().copied().filter(|&link| Some(link) != origin);
        let others: Vec<LinkId> = others.collect();
        self.send_entries(cx, &others, &entries);
        if origin.is_some() && !entries.is_empty() {
            cx.events.push(Event::Revocations { entries });
        }
    }

    /// Handles a revocation message that [`message`](Self::message) has extracted from a notice. A malformed message
    /// does not close the link, because the peer may only have forwarded it.
    pub(crate) fn receive(&mut self, cx: &mut Context, link: LinkId, message: &[u8]) {
        match decode(message) {
            Ok(Message::Entries(entries)) => self.merge(cx, Some(link), entries),
            Ok(Message::Digests { theirs, is_answer }) => {
                self.compare(cx, link, &theirs, is_answer);
            }
            Err(error) => {
                cx.outputs
                    .problem(None, Some(link), ErrorCode::BadFrame, error.offset() as u64);
            }
        }
    }

    fn compare(&mut self, cx: &mut Context, link: LinkId, theirs: &[u64], is_answer: bool) {
        let ours = self.digests(cx.now);
        if ours == theirs {
            return;
        }
        let differing = self.entries.iter().filter(|(subject, _)| {
            let bucket = bucket(subject_hash(subject));
            ours[bucket] != theirs[bucket]
        });
        let differing = differing.map(|(subject, &(value, expires))| RevocationEntry {
            subject: subject.clone(),
            value,
            expires,
        });
        let differing: Vec<RevocationEntry> = differing.collect();
        self.send_entries(cx, &[link], &differing);
        if !is_answer {
            self.send(cx, &[link], encode_digests(ANSWER, &ours));
        }
    }

    /// Drops the expired entries, and sums the hashes of the others. O(entries).
    fn digests(&mut self, now: Time) -> Digests {
        self.entries.retain(|_, (_, expires)| *expires >= now);
        let mut digests: Digests = [0; BUCKETS];
        for (subject, &(value, _)) in &self.entries {
            let hash = subject_hash(subject);
            let digest = &mut digests[bucket(hash)];
            *digest = digest.wrapping_add(mix(hash ^ value));
        }
        digests
    }

    fn send_entries(&mut self, cx: &mut Context, links: &[LinkId], entries: &[RevocationEntry]) {
        let mut entries = entries.iter().peekable();
        while entries.peek().is_some() {
            let mut page = begin(ENTRIES);
            while let Some(entry) = entries.next_if(|entry| {
                page.len() + entry.subject.len() + ENTRY_OVERHEAD_BYTES <= NOTICE_BYTES_MAX
            }) {
                page.bytes(&entry.subject);
                page.varint(entry.value);
                page.varint(entry.expires.as_millis());
            }
            self.send(cx, links, page);
        }
    }

    fn send(&mut self, cx: &mut Context, links: &[LinkId], payload: Writer) {
        self.sent += 1;
        let notice = Control::Notice {
            id: mix(mix(cx.config.node.0) ^ self.sent),
            ttl_ms: 0,
            payload: payload.into_vec().into(),
        };
        let frame = notice.encode();
        for &link in links {
            cx.outputs.send_frame(link, None, Arc::clone(&frame));
        }
    }
}

fn subject_hash(subject: &[u8]) -> u64 {
    mix(fnv1a(subject))
}

fn bucket(subject_hash: u64) -> usize {
    (subject_hash % BUCKETS as u64) as usize
}

enum Message {
    Digests { theirs: Vec<u64>, is_answer: bool },
    Entries(Vec<RevocationEntry>),
}

fn begin(kind: u8) -> Writer {
    let mut out = Writer::new();
    out.raw(PREFIX);
    out.byte(kind);
    out
}

fn encode_digests(kind: u8, digests: &Digests) -> Writer {
    let mut out = begin(kind);
    for &digest in digests {
        out.u64_le(digest);
    }
    out
}

fn decode(message: &[u8]) -> Result<Message, DecodeError> {
    let mut input = Reader::new(message);
    match input.byte()? {
        kind @ (ASK | ANSWER) => {
            let theirs = (0..BUCKETS)
                .map(|_| input.u64_le())
                .collect::<Result<_, _>>()?;
            input.finish()?;
            let is_answer = kind == ANSWER;
            Ok(Message::Digests { theirs, is_answer })
        }
        ENTRIES => {
            let mut entries = Vec::new();
            while input.remaining() > 0 {
                entries.push(RevocationEntry {
                    subject: input.bytes()?.to_vec(),
                    value: input.varint()?,
                    expires: Time::from_millis(input.varint()?),
                });
            }
            Ok(Message::Entries(entries))
        }
        _ => Err(input.error("unknown kind of revocation message")),
    }
}
