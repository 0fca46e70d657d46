//! Parses size limits and quotas.

use std::str::FromStr;

use bytesize::{ByteSize, ParseOptions};
use driftwood_sync::{Capacity, Quota};
use serde::Deserialize;

/// A size in the settings file.
#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a number of bytes or a size such as \"100MiB\""
)]
pub(crate) enum Size {
    Bytes(u64),
    Text(String),
}

impl Size {
    pub(crate) fn into_text(self) -> String {
        match self {
            Self::Bytes(bytes) => bytes.to_string(),
            Self::Text(text) => text,
        }
    }
}

/// A size without further limits, from a flag or the settings file.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Size")]
pub(crate) struct Bytes(pub(crate) u64);

impl FromStr for Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        size(text).map(Self)
    }
}

impl TryFrom<Size> for Bytes {
    type Error = String;

    fn try_from(size: Size) -> Result<Self, String> {
        size.into_text().parse()
    }
}

fn size(text: &str) -> Result<u64, String> {
    // `5M` could mean either kind of unit, and an overflow gives the maximum.
    let size = ParseOptions::default()
        .reject_short_units()
        .parse(text.trim());
    (size
        .ok()
        .filter(|it| *it < ByteSize::MAX)
        .map(|it| it.as_u64()))
    .ok_or_else(|| format!("`{text}` is not a size such as 4096, 500kB or 100MiB"))
}

pub(crate) fn document_bytes(text: Option<&str>) -> Result<u64, String> {
    match text.map_or(Ok(Capacity::DOCUMENT_BYTES_DEFAULT), size)? {
        bytes @ 1..=Capacity::DOCUMENT_BYTES_MAX => Ok(bytes),
        _ => Err(format!(
            "must be between 1 byte and {} MiB",
            Capacity::DOCUMENT_BYTES_MAX >> 20
        )),
    }
}

/// Parses an optional amount of memory.
pub(crate) fn memory_bytes(text: Option<&str>, min: u64) -> Result<Option<u64>, String> {
    match text.map(size).transpose()? {
        Some(bytes) if bytes < min => Err(format!("must be at least {}MiB", min >> 20)),
        bytes => Ok(bytes),
    }
}

pub(crate) fn attachment_bytes(text: Option<&str>) -> Result<u64, String> {
    text.map_or(Ok(1 << 30), size)
}

/// Parses `PREFIX:bytes=SIZE,documents=N`; either limit may be left out.
pub(crate) fn quota(text: &str) -> Result<Quota, String> {
    let invalid =
        || format!("`{text}` is not a quota such as `users/*/:bytes=100MiB,documents=500`");
    let (prefix, limits) = text.trim().rsplit_once(':').ok_or_else(invalid)?;
    // Refuse the prefix syntax of access rules (`users/*`, `users/{sub}/`), which would mean something else in a quota.
    if prefix
        .split_inclusive('/')
        .any(|segment| segment != "*/" && segment.contains(['*', '{']))
    {
        return Err(format!(
            "`{text}`: write `users/` for one shared quota, or `users/*/` for a quota per user"
        ));
    }
    limits
        .split(',')
        .try_fold(Quota::new(prefix), |quota, limit| {
            let (name, value) = limit.split_once('=').ok_or_else(invalid)?;
            match name.trim() {
                "bytes" => Ok(quota.with_bytes(size(value)?)),
                "documents" => {
                    Ok(quota.with_documents(value.trim().parse().map_err(|_| invalid())?))
                }
                _ => Err(invalid()),
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_with_decimal_and_binary_units() {
        assert_eq!(
            ["7", "2kB", " 3 MiB", "4kib", "1.5GB"].map(size),
            [7, 2_000, 3 << 20, 4_096, 1_500_000_000].map(Ok)
        );
        for text in ["", "MiB", "-1", "5M", "99999999999TiB"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
