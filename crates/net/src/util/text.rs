//! Decodes text as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark.
//!
//! Notepad can add a byte order mark, and `>` in Windows PowerShell writes UTF-16. Line endings are left unchanged.

use std::borrow::Cow;
use std::io::Read;
use std::path::Path;
use std::{fs, io};

/// Bytes that are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// Invalid UTF-8, typically a legacy code page.
    #[error("line {line} is not UTF-8 (it may be Windows-1252 or Latin-1); save the text as UTF-8")]
    Utf8 {
        /// The first invalid line, counted from 1.
        line: usize,
    },
    /// UTF-16 that is truncated or has an unpaired surrogate.
    #[error("the text is invalid or truncated UTF-16; save it as UTF-8")]
    Utf16,
    /// UTF-32.
    #[error("the text is UTF-32, which is not supported; save it as UTF-8")]
    Utf32,
}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes text and removes its byte order mark. UTF-16 without one is recognised if it starts with two ASCII characters.
///
/// # Errors
/// If the bytes are neither UTF-8 nor UTF-16. Legacy code pages are not guessed.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(EncodingError::Utf32),
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, 1..=0x7f, 0, ..] => {
            utf16(rest, u16::from_le_bytes)
        }
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, 0, 1..=0x7f, ..] => {
            utf16(rest, u16::from_be_bytes)
        }
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest)
            .map(Cow::Borrowed)
            .map_err(|error| {
                let line = rest[..error.valid_up_to()]
                    .split(|&byte| byte == b'\n')
                    .count();
                EncodingError::Utf8 { line }
            }),
    }
}

/// Reads a file and [decodes](decode) it. Use this in place of [`fs::read_to_string`] for files that people edit.
///
/// # Errors
/// If the file cannot be read, or with [`io::ErrorKind::InvalidData`] if it cannot be decoded.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&fs::read(path)?)?.into_owned())
}

/// Like [`read`], for settings, keys, tokens and certificates. It refuses a file above 16 MiB, because such a
/// file was named by mistake.
///
/// # Errors
/// As [`read`] and [`read_file_within`].
pub fn read_small(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&read_file_within(path.as_ref(), 16)?)?.into_owned())
}

/// Reads a file of at most `limit_mib` MiB. A larger regular file is refused without being read.
///
/// # Errors
/// As [`read_within`].
pub fn read_file_within(path: &Path, limit_mib: u32) -> io::Result<Vec<u8>> {
    let file = fs::File::open(path)?;
    check_size(file.metadata()?.len(), limit_mib)?;
    read_within(file, limit_mib)
}

/// Reads a stream of at most `limit_mib` MiB to its end.
///
/// # Errors
/// If it cannot be read, or with [`io::ErrorKind::FileTooLarge`] if it is longer.
pub fn read_within(input: impl Read, limit_mib: u32) -> io::Result<Vec<u8>> {
    let (mut input, mut bytes) = (input.take(u64::from(limit_mib) << 20), Vec::new());
    input.read_to_end(&mut bytes)?;
    // Check for one byte beyond the limit without storing it, because appending it would double the buffer's capacity.
    input.set_limit(1);
    let excess = io::copy(&mut input, &mut io::sink())?;
    check_size(bytes.len() as u64 + excess, limit_mib)?;
    Ok(bytes)
}

fn check_size(bytes: u64, limit_mib: u32) -> io::Result<()> {
    if bytes <= u64::from(limit_mib) << 20 {
        return Ok(());
    }
    let message =
        format!("it exceeds the limit of {limit_mib} MiB; check that it is the right file");
    Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, EncodingError> {
    let (pairs, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(EncodingError::Utf16);
    }
    char::decode_utf16(pairs.iter().copied().map(unit))
        .collect::<Result<_, _>>()
        .map_err(|_| EncodingError::Utf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_decode_to_the_same_text() {
        let text = "name = \"Zoë 🌊\"\r\n";
        for saved in [text.to_owned(), format!("\u{feff}{text}")] {
            let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [saved.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(text));
            }
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn input_at_the_size_limit_is_read_and_longer_input_fails() {
        let whole = read_within(io::repeat(b'a').take(1 << 20), 1);
        assert_eq!(whole.expect("at the limit").len(), 1 << 20);
        let error = read_within(io::repeat(b'a'), 1).expect_err("endless");
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        assert!(error.to_string().contains("limit of 1 MiB"), "{error}");
    }

    #[test]
    fn decoding_errors_identify_the_encoding() {
        assert_eq!(decode(b"a\nZo\xeb"), Err(EncodingError::Utf8 { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(EncodingError::Utf16));
        assert_eq!(decode(b"\xff\xfe\0\xd8"), Err(EncodingError::Utf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(EncodingError::Utf32));
    }
}
