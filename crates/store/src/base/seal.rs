//! Checksummed values for the key-value backends.
//!
//! A *sealed* value is `format (1 byte) ‖ crc32 (4) ‖ body length (4) ‖ body`, little endian. The checksum also
//! covers the key, which detects a misplaced value.

/// The format this program writes, and the newest it reads.
pub(crate) const FORMAT: u8 = 1;

pub(crate) const HEADER_BYTES: usize = 9;

/// The reason why a value is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The value is truncated, because the process stopped during the write.
    Torn,
    /// Any other corruption.
    Damaged(&'static str),
}

/// Prepends the header with the checksum.
pub(crate) fn seal(key: &[u8], body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.push(FORMAT);
    bytes.extend_from_slice(&checksum(key, body).to_le_bytes());
    bytes.extend_from_slice(&(body.len() as u32).to_le_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Verifies a stored value's checksum, which also covers its key, and returns the body.
pub(crate) fn unseal<'a>(key: &[u8], bytes: &'a [u8]) -> Result<&'a [u8], Fault> {
    let (format, rest) = bytes.split_first().ok_or(Fault::Torn)?;
    if *format != FORMAT {
        return Err(Fault::Damaged("a record has an unknown format"));
    }
    let (crc, rest) = rest.split_first_chunk().ok_or(Fault::Torn)?;
    let (length, body) = rest.split_first_chunk().ok_or(Fault::Torn)?;
    let length = u32::from_le_bytes(*length) as usize;
    if body.len() < length {
        return Err(Fault::Torn);
    }
    if body.len() > length || u32::from_le_bytes(*crc) != checksum(key, body) {
        return Err(Fault::Damaged("a record's checksum does not match"));
    }
    Ok(body)
}

fn checksum(key: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(body);
    hasher.finalize()
}
