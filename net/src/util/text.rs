//! Decodes text as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark.
//!
//! Notepad can add a byte order mark, and `>` in Windows PowerShell writes UTF-16. Line endings are left unchanged.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

/// Bytes that are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// Invalid UTF-8, typically a legacy code page.
    #[error(
        "line {line} is not UTF-8 (it may be Windows-1252 or Latin-1); save the text as UTF-8"
    )]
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

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, EncodingError> {
    let pairs = bytes.chunks_exact(2);
    if !pairs.remainder().is_empty() {
        return Err(EncodingError::Utf16);
    }
    char::decode_utf16(pairs.map(|pair| unit([pair[0], pair[1]])))
        .collect::<Result<_, _>>()
        .map_err(|_| EncodingError::Utf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_encoding_gives_the_same_text() {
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
    fn errors_name_the_encoding() {
        assert_eq!(decode(b"a\nZo\xeb"), Err(EncodingError::Utf8 { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(EncodingError::Utf16));
        assert_eq!(decode(b"\xff\xfe\0\xd8"), Err(EncodingError::Utf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(EncodingError::Utf32));
    }
}
