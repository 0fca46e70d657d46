//! Three-way merge of Markdown files. The encoding, the line endings, the front matter and the body merge separately.

use std::collections::{BTreeMap, VecDeque};

use super::{encoding, front_matter};
use crate::merge::{self, Kind};

/// The name for line endings that differ within a file.
const MIXED: &str = "mixed";

struct Decoded {
    encoding: &'static str,
    newline: &'static str,
    original: String,
    /// The text with LF line endings.
    text: String,
}

impl Decoded {
    fn of(bytes: &[u8]) -> Option<Self> {
        let (encoding, original) = encoding::decode(bytes).ok()?;
        let (mut newline, mut text) = encoding::normalize_newlines(&original);
        if newline.is_empty() && text.contains("\r\n") {
            (newline, text) = (MIXED, text.replace("\r\n", "\n"));
        }
        Some(Self {
            encoding,
            newline,
            original,
            text,
        })
    }

    /// Returns the line endings that follow each distinct line, in order.
    fn endings(&self) -> BTreeMap<&str, VecDeque<&str>> {
        let mut endings: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for line in self.original.split_inclusive('\n') {
            let text = line.strip_suffix("\r\n").or(line.strip_suffix('\n'));
            if let Some(text) = text {
                endings
                    .entry(text)
                    .or_default()
                    .push_back(&line[text.len()..]);
            }
        }
        endings
    }
}

/// Returns a file's text with LF line endings, or `None` if its encoding is not supported.
pub(crate) fn plain_text(bytes: &[u8]) -> Option<String> {
    Decoded::of(bytes).map(|it| it.text)
}

/// Returns whether two files differ at most in their line endings and their encoding.
pub(crate) fn has_same_text(a: &[u8], b: &[u8]) -> bool {
    a == b || plain_text(a).is_some_and(|a| Some(a) == plain_text(b))
}

/// Merges the changes from `base` to `file` with those from `base` to `note`. Returns `None` for a conflict.
pub(crate) fn merge(base: &[u8], file: &[u8], note: &[u8]) -> Option<Vec<u8>> {
    if let Some(merged) = merge::whole(base, file, note) {
        return Some(merged.to_vec());
    }
    let (base, file, note) = (Decoded::of(base)?, Decoded::of(file)?, Decoded::of(note)?);
    let text = merge_text(&base.text, &file.text, &note.text)?;
    let text = match merge::whole(base.newline, file.newline, note.newline).unwrap_or(file.newline)
    {
        MIXED if file.newline == MIXED => restore_mixed(&text, [&file, &note]),
        MIXED => restore_mixed(&text, [&note, &file]),
        newline => encoding::restore_newlines(newline, text),
    };
    let name = merge::whole(base.encoding, file.encoding, note.encoding).unwrap_or(file.encoding);
    Some(encoding::encode(name, &text))
}

fn merge_text(base: &str, file: &str, note: &str) -> Option<String> {
    let texts = [base, file, note];
    let parts = texts.map(|text| {
        let length = front_matter::parse(text).map_or(0, |(length, _)| length);
        (length > 0 || !front_matter::starts_block(text)).then(|| text.split_at(length))
    });
    let [Some(old), Some(ours), Some(theirs)] = parts else {
        // Front matter that is not valid YAML merges as text, unless that would put one new block in front of another.
        let gains_two = texts.map(front_matter::starts_block) == [false, true, true];
        return if gains_two {
            merge::whole(base, file, note).map(str::to_owned)
        } else {
            merge::text(base, file, note, Kind::Prose)
        };
    };
    let front = front_matter::merge(old.0, ours.0, theirs.0)?;
    let body = merge::text(old.1, ours.1, theirs.1, Kind::Prose)?;
    Some(front_matter::prepend(front, &body))
}

/// Gives each line the ending that it has in the first of `sources` that contains it.
fn restore_mixed(text: &str, sources: [&Decoded; 2]) -> String {
    let mut sources = sources.map(Decoded::endings);
    let mut restored = String::new();
    for line in text.split_inclusive('\n') {
        let content = line.strip_suffix('\n').unwrap_or(line);
        restored += content;
        if content.len() < line.len() {
            let ending = sources
                .iter_mut()
                .find_map(|it| it.get_mut(content)?.pop_front());
            restored += ending.unwrap_or("\n");
        }
    }
    restored
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(base: &str, file: &str, note: &str) -> Option<String> {
        let bytes = merge(base.as_bytes(), file.as_bytes(), note.as_bytes())?;
        String::from_utf8(bytes).ok()
    }

    fn merged_fields(base: &str, file: &str, note: &str) -> Option<String> {
        let [base, file, note] = [base, file, note].map(|it| format!("---\n{it}\n---\nText\n"));
        let text = merged(&base, &file, &note)?;
        Some(
            text.strip_prefix("---\n")?
                .strip_suffix("\n---\nText\n")?
                .to_owned(),
        )
    }

    #[test]
    fn line_endings_and_encodings_do_not_conflict_with_edits() {
        assert_eq!(
            merged("a\nb\n", "a\r\nb\r\n", "a\nb 2\nc\n").unwrap(),
            "a\r\nb 2\r\nc\r\n"
        );
        assert_eq!(
            merged("a\r\n", "a\r\nx\n", "a\r\ny\n").unwrap(),
            "a\r\ny\nx\n"
        );
        assert_eq!(
            merged("a\n", "\u{feff}a\n", "b\na\n").unwrap(),
            "\u{feff}b\na\n"
        );
    }

    #[test]
    fn front_matter_values_comments_and_layout_stay_as_typed() {
        let merged = merged_fields(
            "v: 1.9\nzip:  10115\nstate: draft",
            "v: 1.10\nzip:  01067 # Dresden\nstate: draft",
            "v: 1.9\nzip:  10115\n# reviewed\nstate: 'final'",
        );
        assert_eq!(
            merged.unwrap(),
            "v: 1.10\nzip:  01067 # Dresden\n# reviewed\nstate: 'final'"
        );
    }

    #[test]
    fn concurrent_additions_to_a_list_both_stay() {
        for [base, file, note, expected] in [
            [
                "l: [a]",
                "l: [a, 007]",
                "l: [a, 'b, c']",
                "l: [a, 'b, c', 007]",
            ],
            ["l: []", "l: [x] # why", "l: [y]", "l: [x, y] # why"],
            [
                "l:\n- a",
                "l:\n- a\n- x",
                "l:\n- y\n- a",
                "l:\n- y\n- a\n- x",
            ],
            ["l: [a, b]", "l: [a, b, x]", "l: [b]", "l: [b, x]"],
            ["tags: a b", "tags: a b x", "tags: a b y", "tags: a b y x"],
            [
                "k: 1",
                "l: [x]\nk: 1",
                "k: 1\nl:\n  - y",
                "k: 1\nl:\n  - y\n  - x",
            ],
        ] {
            assert_eq!(merged_fields(base, file, note).as_deref(), Some(expected));
        }
    }

    #[test]
    fn different_values_for_one_key_are_a_conflict() {
        assert_eq!(
            merged_fields("on: 2030-01-01", "on: 2030-02-01", "on: 2030-01-09"),
            None
        );
        assert_eq!(merged_fields("k: 1", "k: 1\nnew: a", "new: b\nk: 1"), None);
    }

    #[test]
    fn two_new_blocks_of_front_matter_become_one_or_a_conflict() {
        let yaml = "---\na: 1\n---\nText\n";
        let both = merged("Text\n", "---\nb: 2\n---\nText\n", yaml);
        assert_eq!(both.unwrap(), "---\na: 1\nb: 2\n---\nText\n");
        assert_eq!(merged("Text\n", "+++\nb = 2\n+++\nText\n", yaml), None);
    }
}
