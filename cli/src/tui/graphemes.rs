//! Treats a grapheme cluster, such as an accented letter or a flag, as one character when editing.

use ratatui_textarea::{CursorMove, Input, Key, TextArea};
use unicode_segmentation::UnicodeSegmentation as _;

/// Passes a key press to the text area. Cursor moves and deletions cover whole grapheme clusters. Returns whether the text
/// changed.
pub(super) fn input(area: &mut TextArea<'_>, input: &Input) -> bool {
    let (before, after) = around(area);
    let is_plain = !input.ctrl && !input.alt;
    let times = match input.key {
        Key::Backspace | Key::Delete | Key::Char('h' | 'd') if area.is_selecting() => 1,
        Key::Left | Key::Backspace if is_plain => before,
        Key::Right | Key::Delete if is_plain => after,
        Key::Char('b' | 'h') if input.ctrl && !input.alt => before,
        Key::Char('f' | 'd') if input.ctrl && !input.alt => after,
        _ => 1,
    };
    let mut is_changed = false;
    for _ in 0..times.max(1) {
        is_changed |= area.input(input.clone());
    }
    if !is_changed && !is_at_boundary(area) {
        // Moving from another line can land inside a cluster. Go back to its start.
        for _ in 0..around(area).0 {
            area.move_cursor(CursorMove::Back);
        }
    }
    is_changed
}

/// Returns the distances in characters to the cluster boundaries before and after the cursor.
fn around(area: &TextArea<'_>) -> (usize, usize) {
    let column = area.cursor().1;
    let before = edges(area).take_while(|edge| *edge < column).last();
    let after = edges(area).find(|edge| *edge > column);
    (
        before.map_or(0, |edge| column - edge),
        after.map_or(0, |edge| edge - column),
    )
}

fn is_at_boundary(area: &TextArea<'_>) -> bool {
    let column = area.cursor().1;
    edges(area).any(|edge| edge == column)
}

/// Returns the cluster boundaries of the cursor's line, in characters.
fn edges<'a>(area: &'a TextArea<'_>) -> impl Iterator<Item = usize> + 'a {
    let line = &area.lines()[area.cursor().0];
    let ends = line.graphemes(true).scan(0, |end, cluster| {
        *end += cluster.chars().count();
        Some(*end)
    });
    std::iter::once(0).chain(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Presses `keys` in a text area that contains `text`. Returns the resulting text and cursor position.
    fn after(text: &str, keys: &[Key]) -> (String, usize) {
        let mut area = TextArea::new(text.split('\n').map(str::to_owned).collect());
        for &key in keys {
            let plain = Input {
                key,
                ..Input::default()
            };
            input(&mut area, &plain);
        }
        (area.lines().join("\n"), area.cursor().1)
    }

    #[test]
    fn grapheme_cluster_is_one_character() {
        for cluster in ["e\u{301}", "👨‍👩‍👧", "🇨🇭", "👍🏽", "a"] {
            let (text, len) = (format!("{cluster}b"), cluster.chars().count());
            assert_eq!(after(&text, &[Key::Delete]), ("b".into(), 0));
            assert_eq!(after(&text, &[Key::Right]), (text.clone(), len));
            assert_eq!(after(&text, &[Key::End, Key::Left]), (text.clone(), len));
            let deleted = after(&text, &[Key::Right, Key::Backspace]);
            assert_eq!(deleted, ("b".into(), 0));
            let from_above = after(&format!("xy\n{text}"), &[Key::Right, Key::Down]);
            assert_eq!(from_above.1, usize::from(len == 1), "{cluster}");
        }
        assert_eq!(after("a\nb", &[Key::End, Key::Delete]), ("ab".into(), 1));
    }

    #[test]
    fn deleting_a_selection_leaves_the_next_grapheme_intact() {
        let mut area = TextArea::from(["🇨🇭🇨🇭ab"]);
        let shifted = Input {
            key: Key::Right,
            shift: true,
            ..Input::default()
        };
        input(&mut area, &shifted);
        let delete = Input {
            key: Key::Delete,
            ..Input::default()
        };
        input(&mut area, &delete);
        assert_eq!(area.lines(), ["🇨🇭ab"]);
    }
}
