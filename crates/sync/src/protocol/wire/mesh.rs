//! The encoding of messages between relays. A client build omits it.

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeMap;

use crate::algo::riblt::Symbol;
use crate::base::config::RELAY;
use crate::base::purge_record::{PurgeId, PurgeRecord, RELAYS_MAX, RelayId};
use crate::base::time::Time;
use crate::protocol::message::{
    FeedEntry, FeedPage, Message, PURGE_RECORDS_MAX, PurgeRecords, Symbols,
};
use crate::protocol::wire::read_name;

const CHANGES: u8 = 0x09;
const SINCE: u8 = 0x10;
const SURVEY: u8 = 0x11;
const SYMBOLS: u8 = 0x12;
const UNMATCHED: u8 = 0x13;
const MARKS: u8 = 0x14;

pub(super) fn write(message: &Message, out: &mut Writer) {
    match message {
        _ if !RELAY => {}
        Message::Since { after } => {
            out.byte(SINCE);
            out.varint(*after);
        }
        Message::Changes(changes) => write_changes(changes, out),
        Message::Survey { from, number } => {
            out.byte(SURVEY);
            out.varint(*from);
            out.varint(*number);
        }
        Message::Symbols(symbols) => write_symbols(symbols, out),
        Message::Unmatched {
            number,
            head,
            items,
        } => {
            out.byte(UNMATCHED);
            out.varint(*number);
            out.varint(*head);
            out.varint(items.len() as u64);
            for &item in items {
                out.u64_le(item);
            }
        }
        Message::Marks(marks) => {
            out.byte(MARKS);
            out.u64_le(marks.relay.0);
            out.u64_le(marks.digest);
            out.varint(marks.marks.len() as u64);
            for record in &marks.marks {
                record.write(out);
            }
        }
        _ => {} // the caller encodes all other messages
    }
}

pub(super) fn read(tag: u8, input: &mut Reader<'_>) -> Result<Message, DecodeError> {
    Ok(match tag {
        SINCE if RELAY => Message::Since {
            after: input.varint()?,
        },
        CHANGES if RELAY => Message::Changes(read_changes(input)?),
        SURVEY if RELAY => Message::Survey {
            from: input.varint()?,
            number: input.varint()?,
        },
        SYMBOLS if RELAY => Message::Symbols(read_symbols(input)?),
        UNMATCHED if RELAY => Message::Unmatched {
            number: input.varint()?,
            head: input.varint()?,
            items: read_items(input)?,
        },
        MARKS if RELAY => Message::Marks(read_marks(input)?),
        _ => return Err(Reader::new(&[]).error("unknown tag")),
    })
}

fn write_changes(changes: &FeedPage, out: &mut Writer) {
    out.byte(CHANGES);
    out.varint(changes.after);
    out.varint(changes.upto);
    out.byte(u8::from(changes.more));
    out.varint(changes.documents.len() as u64);
    let mut last = changes.after;
    for listed in &changes.documents {
        out.varint(listed.number - last);
        last = listed.number;
        out.str(listed.document.as_str());
        out.u64_le(listed.digest);
    }
}

fn read_changes(input: &mut Reader<'_>) -> Result<FeedPage, DecodeError> {
    let after = input.varint()?;
    let upto = input.varint()?;
    let more = match input.byte()? {
        0 => false,
        1 => true,
        _ => return Err(input.error("invalid `more` flag")),
    };
    // An entry takes at least 11 bytes: the increment of its position in the change feed, the name's length, the
    // name and a digest.
    let count = input.count(usize::MAX, "documents", 11)?;
    let mut documents = Vec::with_capacity(count);
    let mut last = after;
    for _ in 0..count {
        let step = input.varint()?;
        let number = last.checked_add(step).filter(|&number| number <= upto);
        let (Some(number), 1..) = (number, step) else {
            return Err(input.error("number out of order"));
        };
        last = number;
        documents.push(FeedEntry {
            number,
            document: read_name(input)?,
            digest: input.u64_le()?,
        });
    }
    Ok(FeedPage {
        after,
        upto,
        more,
        documents,
    })
}

fn write_symbols(symbols: &Symbols, out: &mut Writer) {
    out.byte(SYMBOLS);
    for half in symbols.secret {
        out.u64_le(half);
    }
    out.varint(symbols.number);
    out.varint(symbols.from);
    out.varint(symbols.symbols.len() as u64);
    for symbol in &symbols.symbols {
        symbol.write(out);
    }
}

fn read_symbols(input: &mut Reader<'_>) -> Result<Symbols, DecodeError> {
    let secret = [input.u64_le()?, input.u64_le()?];
    let number = input.varint()?;
    let from = input.varint()?;
    let count = input.count(usize::MAX, "symbols", 12)?;
    let mut symbols = Vec::with_capacity(count);
    for _ in 0..count {
        symbols.push(Symbol::read(input)?);
    }
    Ok(Symbols {
        secret,
        number,
        from,
        symbols,
    })
}

fn read_items(input: &mut Reader<'_>) -> Result<Vec<u64>, DecodeError> {
    let count = input.count(usize::MAX, "items", 8)?;
    let mut items: Vec<u64> = Vec::with_capacity(count);
    for _ in 0..count {
        let item = input.u64_le()?;
        if items.last().is_some_and(|last| *last >= item) {
            return Err(input.error("item out of order"));
        }
        items.push(item);
    }
    Ok(items)
}

fn read_marks(input: &mut Reader<'_>) -> Result<PurgeRecords, DecodeError> {
    let relay = RelayId(input.u64_le()?);
    let digest = input.u64_le()?;
    let count = input.count(PURGE_RECORDS_MAX, "marks", 27)?;
    let mut marks = Vec::with_capacity(count);
    for _ in 0..count {
        marks.push(PurgeRecord::read(input)?);
    }
    Ok(PurgeRecords {
        relay,
        digest,
        marks,
    })
}

/// Protocol messages, stores and backups all use this encoding of a purge record.
impl PurgeRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        self.write(&mut out);
        out.into_vec()
    }

    /// Decodes the result of [`encode`](Self::encode).
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let record = Self::read(&mut input)?;
        input.finish()?;
        Ok(record)
    }

    fn write(&self, out: &mut Writer) {
        out.raw(&self.id.0);
        out.varint(self.count);
        out.varint(self.time.as_millis());
        out.u64_le(self.by.0);
        out.varint(self.relays.len() as u64);
        for (relay, &done) in &self.relays {
            out.u64_le(relay.0);
            out.byte(u8::from(done));
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut id = [0; 16];
        id.copy_from_slice(input.raw(16)?);
        let count = input.varint()?;
        // Reject a count near overflow, because no later record could have a higher count and replace it.
        if count == 0 || count > u64::MAX / 2 {
            return Err(input.error("purge record count out of range"));
        }
        let mut record = Self {
            id: PurgeId(id),
            count,
            time: Time::from_millis(input.varint()?),
            by: RelayId(input.u64_le()?),
            relays: BTreeMap::new(),
        };
        for _ in 0..input.count(RELAYS_MAX, "relays", 9)? {
            let relay = RelayId(input.u64_le()?);
            if record
                .relays
                .keys()
                .next_back()
                .is_some_and(|last| *last >= relay)
            {
                return Err(input.error("relay out of order"));
            }
            let done = match input.byte()? {
                0 => false,
                1 => true,
                _ => return Err(input.error("invalid `done` flag")),
            };
            record.relays.insert(relay, done);
        }
        Ok(record)
    }
}
