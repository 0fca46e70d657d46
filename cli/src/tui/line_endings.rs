//! Maps between a note's text and the text area, where every line break is a single `\n`.
//!
//! A CRLF pair is one position on the screen, so no key can split it. All offsets count characters.

/// Where a text has CRLF line breaks.
pub(super) struct LineEndings {
    /// The document offset and the screen offset of each CRLF pair, in ascending order.
    pairs: Vec<(usize, usize)>,
    mostly_crlf: bool,
}

impl LineEndings {
    /// Returns the line endings of a document's text, and the text to show.
    pub(super) fn split(text: &str) -> (Self, String) {
        let mut pairs = Vec::new();
        let (mut start, mut shown) = (0, 0);
        for (end, _) in text.match_indices("\r\n") {
            shown += text[start..end].chars().count();
            pairs.push((shown + pairs.len(), shown));
            (start, shown) = (end + 2, shown + 1);
        }
        let mostly_crlf = 2 * pairs.len() > text.matches('\n').count();
        (Self { pairs, mostly_crlf }, text.replace("\r\n", "\n"))
    }

    pub(super) fn has_crlf(&self) -> bool {
        !self.pairs.is_empty()
    }

    pub(super) fn to_document(&self, offset: usize) -> usize {
        offset + self.pairs.partition_point(|&(_, shown)| shown < offset)
    }

    /// Converts a document offset to a screen offset. An offset between CR and LF maps to the end of its line.
    pub(super) fn to_screen(&self, offset: usize) -> usize {
        offset - self.pairs.partition_point(|&(stored, _)| stored < offset)
    }

    /// Gives typed text the line ending that most of the note uses.
    pub(super) fn convert(&self, typed: String) -> String {
        if self.mostly_crlf {
            typed.replace('\n', "\r\n")
        } else {
            typed
        }
    }
}
