//! Reads text as editors and shells save it: UTF-8, or UTF-16 with a byte order mark. Line endings are left unchanged.

use std::borrow::Cow;
use std::io::Read;
use std::path::Path;
use std::{fs, io};

/// Decodes text and removes its byte order mark.
///
/// # Errors
/// With [`io::ErrorKind::InvalidData`] if the bytes are invalid. Legacy code pages are not guessed.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let (text, encoding, is_invalid) = encoding_rs::UTF_8.decode(bytes);
    if !is_invalid {
        return Ok(text);
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next();
    let (line, encoding) = (valid.unwrap_or("").split('\n').count(), encoding.name());
    let message = format!("line {line} is not {encoding}; save the text as UTF-8");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_decode_to_the_same_text() {
        let text = "name = \"Zoë 🌊\"\r\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).expect("valid"), text);
        }
        assert_eq!(decode(b"").expect("valid"), "");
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
    fn decoding_errors_name_the_line_and_the_encoding() {
        for (bytes, expected) in [
            (&b"a\nZo\xeb"[..], "line 2 is not UTF-8"),
            (b"\xff\xfea\0b", "line 1 is not UTF-16LE"),
            (b"\xff\xfe\0\xd8", "line 1 is not UTF-16LE"),
        ] {
            let error = decode(bytes).expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
