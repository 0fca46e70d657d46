//! The framing of encrypted deltas, which a relay reads without a key.
//!
//! ```text
//! sealed = 0x21, flags, key ID (8), version from, version to, nonce (24), ciphertext, tag (16)
//! bundle = 0x22, varint count, count × bytes record
//! ```

use crate::bytes::{DecodeError, Reader, Writer};
use crate::model::VersionVector;
use crate::replica::Delta;

const SEALED: u8 = 0x21;
const BUNDLE: u8 = 0x22;

/// Flag: the record holds a whole state, which replaces the records that it covers.
const STATE: u8 = 1;

/// The bytes that the nonce and the tag add to a ciphertext.
const CIPHER_BYTES: usize = 24 + 16;

/// An encrypted delta.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sealed<'a> {
    /// Whether the delta is a whole state.
    pub is_state: bool,
    /// Identifies the key and the document.
    pub key_id: u64,
    /// The delta's [`from`](Delta::from).
    pub from: VersionVector,
    /// The delta's [`to`](Delta::to).
    pub to: VersionVector,
    /// The encoding of the fields above, which the cipher authenticates.
    pub header: &'a [u8],
    /// The nonce, the ciphertext and the tag.
    pub body: &'a [u8],
}

impl<'a> Sealed<'a> {
    /// Encodes the header of a delta. Only a delta from the empty version can be a state.
    pub fn header_of(delta: &Delta, is_state: bool, key_id: u64) -> Vec<u8> {
        let mut out = Writer::new();
        out.byte(SEALED);
        out.byte(if is_state { STATE } else { 0 });
        out.u64_le(key_id);
        delta.from.write(&mut out);
        delta.to.write(&mut out);
        out.into_vec()
    }

    /// Splits a record into its parts. It does not authenticate them.
    ///
    /// # Errors
    /// If the bytes are not one sealed record.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let (form, flags) = (input.byte()?, input.byte()?);
        if form != SEALED || flags > STATE {
            return Err(input.error("unknown format"));
        }
        let (is_state, key_id) = (flags == STATE, input.u64_le()?);
        let from = VersionVector::read(&mut input)?;
        let to = VersionVector::read(&mut input)?;
        let advances = !to.is_empty() && to.iter().all(|(replica, seq)| seq > from.get(replica));
        if !advances || is_state && !from.is_empty() || input.remaining() <= CIPHER_BYTES {
            return Err(input.error("invalid sealed delta"));
        }
        let (header, body) = bytes.split_at(bytes.len() - input.remaining());
        Ok(Self {
            is_state,
            key_id,
            from,
            to,
            header,
            body,
        })
    }
}

/// Whether the bytes begin like a sealed record or a bundle.
pub fn is_sealed(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(&(SEALED | BUNDLE)))
}

/// Whether the bytes begin like a sealed state.
pub(super) fn is_state(bytes: &[u8]) -> bool {
    bytes.starts_with(&[SEALED, STATE])
}

/// Returns the records of a bundle. Any other input is one record.
///
/// # Errors
/// If a bundle is malformed, empty or nested.
pub fn records(bytes: &[u8]) -> Result<Vec<&[u8]>, DecodeError> {
    let mut input = Reader::new(bytes);
    if input.byte()? != BUNDLE {
        return Ok(vec![bytes]);
    }
    let mut records = Vec::new();
    let count = input.varint()?;
    for _ in 0..count {
        let record = input.bytes()?;
        if matches!(record.first(), None | Some(&BUNDLE)) {
            break;
        }
        records.push(record);
    }
    if count == 0 || records.len() as u64 != count {
        return Err(input.error("invalid bundle"));
    }
    input.finish()?;
    Ok(records)
}

/// Joins at least one record into a bundle. A single record stays as it is.
pub fn bundle(records: &[&[u8]]) -> Vec<u8> {
    if let [record] = records {
        return record.to_vec();
    }
    let mut out = Writer::new();
    out.byte(BUNDLE);
    out.varint(records.len() as u64);
    for record in records {
        out.bytes(record);
    }
    out.into_vec()
}

/// Returns a log's version and the records that a new reader needs: the states, newest first, and then the other records in
/// their order. A record is left out if those before it cover its changes.
///
/// The log may hold bundles, and plain deltas from before the document was encrypted.
///
/// # Errors
/// If a header is malformed, or the log has a gap.
pub fn compact<'a>(
    log: impl IntoIterator<Item = &'a [u8]>,
) -> Result<(VersionVector, Vec<&'a [u8]>), DecodeError> {
    let (mut states, mut others) = (Vec::new(), Vec::new());
    for entry in log {
        let records = records(entry)?;
        // A bundle has its newest state first.
        states.extend(records.iter().rev().filter(|it| is_state(it)));
        others.extend(records.iter().filter(|it| !is_state(it)));
    }
    let (mut version, mut kept) = (VersionVector::new(), Vec::new());
    for record in states.into_iter().rev().chain(others) {
        let (from, to) = Delta::span(record)?;
        if version.includes(&to) {
            continue;
        }
        if !version.includes(&from) {
            return Err(Reader::new(record).error("gap in a sealed log"));
        }
        version.merge(&to);
        kept.push(record);
    }
    Ok((version, kept))
}

/// Returns the versions between which a sealed record or a bundle leads.
pub(super) fn span(bytes: &[u8]) -> Result<(VersionVector, VersionVector), DecodeError> {
    if bytes.first() == Some(&SEALED) {
        return Sealed::read(bytes).map(|it| (it.from, it.to));
    }
    let (mut start, mut end) = (VersionVector::new(), VersionVector::new());
    for record in records(bytes)? {
        let (from, to) = Delta::span(record)?;
        for (replica, seq) in from.difference(&end) {
            start.advance(replica, seq);
        }
        end.merge(&to);
    }
    Ok((start, end))
}
