//! Generates a session whose edits are words, lines and pastes, as from an editor that batches keystrokes.

use super::Random;
use crate::op::Patch;

/// Generates edits of an ASCII text that begins empty. An edit covers about 30 characters on average.
pub fn edit_text(edits: usize, random: &mut Random) -> Vec<Patch> {
    let (mut len, mut cursor) = (0_usize, 0_usize);
    let edit = |_| {
        let at = next_position(len, cursor, random);
        let (deleted, inserted) = match random.below(10) {
            0..6 => (0, size(random)),
            6..9 => (size(random), 0),
            _ => (size(random), size(random)),
        };
        let deleted = deleted.min(len - at);
        // An edit that deletes nothing, as happens at the end of the text, must insert at least one character.
        let inserted = inserted.max(usize::from(deleted == 0));
        cursor = at + inserted;
        len = len - deleted + inserted;
        Patch::ascii(at, deleted, random.word(inserted))
    };
    (0..edits).map(edit).collect()
}

/// Picks the position of the next edit. Most edits are within a few lines of the previous one.
fn next_position(len: usize, cursor: usize, random: &mut Random) -> usize {
    match random.below(10) {
        0..2 => cursor,
        2..9 => (cursor + random.below(400)).saturating_sub(200).min(len),
        _ => random.below(len + 1),
    }
}

/// Returns the length of a word, a line or a paste.
fn size(random: &mut Random) -> usize {
    match random.below(100) {
        0..68 => 2 + random.below(9),
        68..98 => 20 + random.below(60),
        _ => 100 + random.below(600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_edits_average_about_thirty_characters() {
        let edits = edit_text(5_000, &mut Random::new(1));
        let sizes = edits.iter().map(|edit| edit.deleted + edit.inserted.len());
        assert!((25..35).contains(&(sizes.sum::<usize>() / edits.len())));
    }
}
