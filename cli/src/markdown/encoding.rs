//! Detects and reproduces a file's character encoding and line ending. An unknown encoding or line ending falls back to
//! UTF-8 or LF.

use anyhow::{Context as _, Result, bail};
use driftwood_client::text;

pub(super) const UTF_8: &str = "utf-8";
const ENCODINGS: [&str; 6] = [
    UTF_8,
    "utf-8-bom",
    "utf-16le-bom",
    "utf-16be-bom",
    "utf-16le",
    "utf-16be",
];

/// Decodes a note. UTF-16 without a byte order mark is recognised if it starts with two ASCII characters.
pub(crate) fn note_text(bytes: &[u8]) -> Result<String> {
    let mark: &[u8] = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            bail!("the text is UTF-32, which is not supported; save it as UTF-8")
        }
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => b"\xff\xfe",
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => b"\xfe\xff",
        _ => return Ok(text::decode(bytes)?.into_owned()),
    };
    Ok(text::decode(&[mark, bytes].concat())?.into_owned())
}

/// Decodes a file. Returns the name of the encoding that reproduces its bytes, and the decoded text.
pub(super) fn decode(bytes: &[u8]) -> Result<(&'static str, String)> {
    let text = note_text(bytes)?;
    let encoding = ENCODINGS
        .into_iter()
        .find(|encoding| encode(encoding, &text) == bytes);
    Ok((
        encoding.context("the encoding is not supported; save the text as UTF-8")?,
        text,
    ))
}

pub(super) fn encode(encoding: &str, text: &str) -> Vec<u8> {
    // Without a byte order mark, UTF-16 is recognisable only by two leading ASCII characters.
    let needs_mark =
        encoding.starts_with("utf-16") && !matches!(text.as_bytes(), [1..=0x7f, 1..=0x7f, ..]);
    let mark = if needs_mark || encoding.ends_with("-bom") {
        "\u{feff}"
    } else {
        ""
    };
    let text = format!("{mark}{text}");
    match encoding.trim_end_matches("-bom") {
        "utf-16le" => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "utf-16be" => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.into_bytes(),
    }
}

/// Converts uniform CRLF or CR line endings to LF, and also returns the name of the original line ending. Mixed line
/// endings stay as they are.
pub(super) fn normalize_newlines(text: &str) -> (&'static str, String) {
    for (name, ending) in [("crlf", "\r\n"), ("cr", "\r")] {
        let normalized = text.replace(ending, "\n");
        if normalized != text && restore_newlines(name, normalized.clone()) == text {
            return (name, normalized);
        }
    }
    ("", text.to_owned())
}

pub(super) fn restore_newlines(name: &str, text: String) -> String {
    let ending = match name {
        "crlf" => "\r\n",
        "cr" => "\r",
        _ => return text,
    };
    text.replace("\r\n", "\n").replace('\n', ending)
}
