//! Binds a note's document to the text area in both directions. Remote edits keep the cursor next to the same characters.

use std::collections::BTreeMap;
use std::ops::Range;

use driftwood_client::DocumentName;
use driftwood_crdt::{
    ChangeKind, Changes, Cursor, Delta, Doc, Dot, EditError, Kind, MergeError, Path, Side,
    TextPatch, UndoManager, Undone, Unit,
};
use ratatui::style::{Modifier, Style};
use ratatui_textarea::{CursorMove, Input, TextArea, WrapMode};

use super::graphemes;
use super::line_endings::LineEndings;
use super::todos::{Reworded, Selection};
use crate::note::{self, BODY};

/// The maximum number of patches to apply to the text area one by one. Each costs O(text length), so a longer series is applied
/// as a single replacement.
const PATCHES_MAX: usize = 8;

pub(crate) struct OpenNote {
    pub(crate) name: DocumentName,
    /// The editor's own replica.
    pub(crate) doc: Doc,
    pub(crate) area: TextArea<'static>,
    line_endings: LineEndings,
    pub(super) undo: UndoManager,
    unsent: Vec<Delta>,
    pub(super) selected: Selection,
    pub(super) reworded: BTreeMap<Dot, Reworded>,
    /// Whether the text area has ever had the focus. The cursor is shared with peers only from then on.
    was_entered: bool,
}

/// The editor state of a closed note.
pub(crate) struct Left {
    undo: UndoManager,
    cursor: Option<Cursor>,
    reworded: BTreeMap<Dot, Reworded>,
}

impl OpenNote {
    /// Opens `doc` for editing. No other writer may use its replica ID.
    pub(crate) fn new(name: DocumentName, doc: Doc) -> Self {
        let (line_endings, shown) = LineEndings::split(&doc.text(BODY).to_string());
        let mut note = Self {
            name,
            area: area(&shown),
            line_endings,
            doc,
            undo: UndoManager::default(),
            unsent: Vec::new(),
            selected: Selection::default(),
            reworded: BTreeMap::new(),
            was_entered: false,
        };
        note.show_cursor(false);
        note.choose_todo(0);
        note
    }

    pub(super) fn leave(self) -> Left {
        Left {
            cursor: self.shared_cursor(self.cursor()),
            undo: self.undo,
            reworded: self.reworded,
        }
    }

    /// Restores the cursor and the undo history.
    pub(super) fn restore(&mut self, left: Left, now_ms: u64) {
        (self.undo, self.reworded) = (left.undo, left.reworded);
        self.merge_todo_conflicts(now_ms);
        if let Some(cursor) = left.cursor {
            self.go_to(self.doc.text(BODY).resolve(&cursor).chars);
        }
    }

    /// Returns the selection's anchor and head, or `None` until the text has had the focus.
    pub(crate) fn shared_selection(&self) -> Option<[Cursor; 2]> {
        let head = self.cursor();
        let anchor = self.other_end().unwrap_or(head);
        let cursors = Some([self.shared_cursor(anchor)?, self.shared_cursor(head)?]);
        cursors.filter(|_| self.was_entered)
    }

    fn shared_cursor(&self, place: usize) -> Option<Cursor> {
        let text = self.doc.text(BODY);
        text.cursor(Unit::Chars, place, Side::Left).ok()
    }

    /// Highlights the matches of a query, ignoring case.
    pub(super) fn seek(&mut self, words: &str) {
        let pattern = match words {
            "" => String::new(),
            words => format!("(?i){}", regex::escape(words)),
        };
        // A query above the regex size limit is ignored.
        let _ = self.area.set_search_pattern(pattern);
    }

    pub(crate) fn show_cursor(&mut self, is_shown: bool) {
        self.was_entered |= is_shown;
        let style = if is_shown {
            Style::new().add_modifier(Modifier::REVERSED)
        } else {
            Style::new()
        };
        self.area.set_cursor_style(style);
    }

    pub(crate) fn input(&mut self, input: &Input, now_ms: u64) -> Result<(), EditError> {
        if graphemes::input(&mut self.area, input) {
            return self.write_to_document(now_ms);
        }
        Ok(())
    }

    /// Inserts text at the cursor.
    pub(crate) fn paste(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        // Terminals paste line breaks as carriage returns.
        if self
            .area
            .insert_str(text.replace("\r\n", "\n").replace('\r', "\n"))
        {
            return self.write_to_document(now_ms);
        }
        Ok(())
    }

    pub(crate) fn set_title(&mut self, title: &str, now_ms: u64) -> Result<(), EditError> {
        self.step(now_ms, |edit| note::set_title(edit, title))
    }

    /// Returns whether there was a step to undo.
    pub(crate) fn undo(&mut self, now_ms: u64) -> bool {
        let undone = self.undo.undo(&mut self.doc, now_ms);
        self.apply_undone(undone)
    }

    /// Returns whether there was a step to redo.
    pub(crate) fn redo(&mut self, now_ms: u64) -> bool {
        let redone = self.undo.redo(&mut self.doc, now_ms);
        self.apply_undone(redone)
    }

    fn apply_undone(&mut self, undone: Option<Undone>) -> bool {
        let Some(undone) = undone else {
            return false;
        };
        self.unsent.push(undone.delta);
        self.follow(&undone.changes, true);
        self.choose_todo(0);
        true
    }

    /// Merges remote changes.
    pub(crate) fn merge(&mut self, delta: &Delta, now_ms: u64) -> Result<(), MergeError> {
        let changes = self.doc.merge(delta)?;
        self.follow(&changes, false);
        self.merge_todo_conflicts(now_ms);
        self.choose_todo(0);
        Ok(())
    }

    /// Continues on a copy from which a refused edit has gone. The cursor stays near its place, and the undo history ends.
    pub(crate) fn restart(&mut self, doc: Doc) {
        let old = self.doc.text(BODY).to_string();
        let (gone, inserted) = difference(&old, &doc.text(BODY).to_string(), self.cursor());
        let cursor = match self.cursor() {
            after if after >= gone.end => after - gone.len() + inserted.chars().count(),
            cursor => cursor.min(gone.start),
        };
        (self.doc, self.undo) = (doc, UndoManager::default());
        self.unsent.clear();
        self.reworded.clear();
        self.rebuild_area();
        self.go_to(cursor);
        self.choose_todo(0);
    }

    /// Takes the local commits since the last call.
    pub(crate) fn commits(&mut self, now_ms: u64) -> Vec<Delta> {
        if self.doc.has_uncommitted() {
            self.unsent.push(self.doc.edit(now_ms).commit());
        }
        std::mem::take(&mut self.unsent)
    }

    /// Writes the text area's changes to the document.
    fn write_to_document(&mut self, now_ms: u64) -> Result<(), EditError> {
        let old = self.read_text();
        let new = self.area.lines().join("\n");
        let endings = &self.line_endings;
        let (range, text) = difference(&old, &new, endings.to_screen(self.cursor()));
        let range = endings.to_document(range.start)..endings.to_document(range.end);
        let text = endings.convert(text);
        let mut edit = self.doc.edit_recorded(now_ms, &mut self.undo);
        let written = edit.text(BODY).replace(range, &text);
        drop(edit);
        if self.read_text() != new {
            // The text area and the document differ: the edit was refused, or it turned a lone CR and an LF into a CRLF.
            self.rebuild_area();
        }
        written
    }

    /// Updates the line endings from the document, and returns the text that the area should show.
    fn read_text(&mut self) -> String {
        let (line_endings, shown) = LineEndings::split(&self.doc.text(BODY).to_string());
        self.line_endings = line_endings;
        shown
    }

    /// Applies document changes to the text area. The cursor stays next to the same characters, unless `jump_to_change` is set.
    fn follow(&mut self, changes: &Changes, jump_to_change: bool) {
        let Some(ChangeKind::Text(patches)) = changes.of(&Path::root(BODY, Kind::Text)) else {
            return;
        };
        let copied = self.area.yank_text();
        let (mut cursor, mut selected) = (self.cursor(), self.other_end());
        self.area.cancel_selection();
        let had_crlf = self.line_endings.has_crlf();
        let new = self.read_text();
        // Patch offsets equal screen offsets only in a text without CRLF.
        let by_patch = patches.len() <= PATCHES_MAX && !had_crlf && !self.line_endings.has_crlf();
        for patch in patches.iter().filter(|patch| !patch.is_of_marks()) {
            if by_patch {
                self.replace(patch.at.chars, patch.deleted.chars, &patch.inserted);
            }
            if jump_to_change {
                (cursor, selected) = (patch.at.chars + patch.inserted.chars().count(), None);
            } else {
                cursor = moved(cursor, patch);
                selected = selected.map(|end| moved(end, patch));
            }
        }
        if !by_patch {
            // Edit the existing area, which keeps its scroll position.
            let (range, text) = difference(&self.area.lines().join("\n"), &new, 0);
            self.replace(range.start, range.len(), &text);
        }
        // The text area widget drops a lone CR at the end of an inserted line. Rebuild the widget if its text is now wrong.
        if self.area.lines().join("\n") != new {
            self.rebuild_area();
        }
        if let Some(end) = selected {
            self.go_to(end);
            self.area.start_selection();
        }
        self.go_to(cursor);
        self.area.set_yank_text(copied);
    }

    /// Replaces characters in the text area only.
    fn replace(&mut self, at: usize, len: usize, text: &str) {
        self.go_to(self.line_endings.to_document(at));
        self.area.delete_str(len);
        self.area.insert_str(text);
    }

    fn rebuild_area(&mut self) {
        let cursor = self.cursor();
        let shown = self.read_text();
        let old = std::mem::replace(&mut self.area, area(&shown));
        self.area.set_cursor_style(old.cursor_style());
        self.area.set_yank_text(old.yank_text());
        if let Some(query) = old.search_pattern() {
            let _it_was_good = self.area.set_search_pattern(query.as_str());
        }
        self.go_to(cursor);
    }

    /// Returns the cursor's character offset.
    fn cursor(&self) -> usize {
        let cursor = self.area.cursor();
        self.place((cursor.0, cursor.1))
    }

    /// Returns the selection's anchor.
    fn other_end(&self) -> Option<usize> {
        let (start, end) = self.area.selection_range()?;
        let (start, end) = (self.place(start), self.place(end));
        Some(if self.cursor() == start { end } else { start })
    }

    /// Converts a character offset to a line and column.
    pub(super) fn line_of(&self, place: usize) -> (usize, usize) {
        let (mut row, mut column) = (0, self.line_endings.to_screen(place));
        for line in self.area.lines() {
            let len = line.chars().count();
            if column <= len {
                break;
            }
            (row, column) = (row + 1, column - len - 1);
        }
        (row, column)
    }

    /// Converts a line and column to a character offset.
    fn place(&self, (row, column): (usize, usize)) -> usize {
        let before = self.area.lines().iter().take(row);
        let before: usize = before.map(|line| line.chars().count() + 1).sum();
        self.line_endings.to_document(before + column)
    }

    /// Moves the cursor to a character offset.
    fn go_to(&mut self, place: usize) {
        let (row, column) = self.line_of(place);
        // `CursorMove::Jump` takes 16-bit coordinates, so step forward for the remaining distance.
        let (row, column) = match (u16::try_from(row), u16::try_from(column)) {
            (Ok(row), Ok(column)) => (row, column),
            (Ok(row), Err(_)) => (row, u16::MAX),
            (Err(_), _) => (u16::MAX, 0),
        };
        self.area.move_cursor(CursorMove::Jump(row, column));
        for _ in self.line_endings.to_screen(self.cursor())..self.line_endings.to_screen(place) {
            self.area.move_cursor(CursorMove::Forward);
        }
    }
}

fn area(text: &str) -> TextArea<'static> {
    let mut area = TextArea::new(text.split('\n').map(str::to_owned).collect());
    area.set_wrap_mode(WrapMode::WordOrGlyph);
    area.set_cursor_line_style(Style::new());
    area.set_hard_tab_indent(true);
    // Reverse video also works without colours.
    area.set_selection_style(Style::new().add_modifier(Modifier::REVERSED));
    area.set_search_style(Style::new().add_modifier(Modifier::UNDERLINED | Modifier::BOLD));
    area.set_placeholder_text("this note is empty");
    // Disable the text area's own undo history. The CRDT's undo manager is used instead, which preserves remote edits.
    area.set_max_histories(0);
    area
}

/// Returns the position of an offset after a patch. Text inserted exactly at the offset does not move it.
pub(super) fn moved(place: usize, patch: &TextPatch) -> usize {
    let (at, deleted) = (patch.at.chars, patch.deleted.chars);
    if place <= at {
        place
    } else if place < at + deleted {
        at
    } else {
        place - deleted + patch.inserted.chars().count()
    }
}

/// Diffs two texts, and returns the replaced character range and its new text. Within a run of repeated letters, the
/// cursor position determines which one changed.
fn difference(old: &str, new: &str, cursor: usize) -> (Range<usize>, String) {
    let (old_len, new_len) = (old.chars().count(), new.chars().count());
    let behind = old.chars().rev().zip(new.chars().rev());
    let behind = behind.take(new_len - cursor.min(new_len));
    let behind = behind.take_while(|(a, b)| a == b).count();
    let before = old.chars().zip(new.chars());
    let before = before.take(old_len.min(new_len) - behind);
    let before = before.take_while(|(a, b)| a == b).count();
    let inserted = new.chars().skip(before).take(new_len - behind - before);
    (before..old_len - behind, inserted.collect())
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;
    use proptest::prelude::*;
    use ratatui::prelude::{Buffer, Rect, Widget as _};
    use ratatui_textarea::Key;

    use super::*;

    fn note(id: u64, base: &Doc) -> OpenNote {
        let mut doc = base.clone();
        let _nothing = doc.set_replica(ReplicaId::new(id));
        OpenNote::new(DocumentName::new("trip").expect("a name"), doc)
    }

    fn two(text: &str) -> [OpenNote; 2] {
        let mut base = Doc::new(ReplicaId::new(9));
        let mut edit = base.edit(1);
        edit.text(BODY).insert(0, text).expect("it is short");
        let _known = edit.commit();
        [1, 2].map(|id| note(id, &base))
    }

    fn press(note: &mut OpenNote, key: Key) {
        let input = Input {
            key,
            ..Input::default()
        };
        note.input(&input, 1).expect("it is short");
    }

    fn shown(note: &OpenNote) -> String {
        note.area.lines().join("\n")
    }

    fn exchange([a, b]: &mut [OpenNote; 2]) {
        let commits = [b.commits(2), a.commits(2)];
        for (from, to) in commits.into_iter().zip([a, b]) {
            for delta in from {
                to.merge(&delta, 3)
                    .expect("the delta has no missing dependencies");
            }
        }
    }

    #[test]
    fn cursor_follows_remote_edits() {
        let mut notes = two("Boots\nMap");
        notes[0].go_to(7);
        notes[1].paste("Tent\n", 1).expect("it is short");
        exchange(&mut notes);
        press(&mut notes[0], Key::Char('y'));
        exchange(&mut notes);
        assert_eq!(shown(&notes[0]), "Tent\nBoots\nMyap");
        assert_eq!(shown(&notes[1]), "Tent\nBoots\nMyap");
    }

    #[test]
    fn many_remote_edits_preserve_cursor_and_scroll_position() {
        let mut notes = two(&"Map\n".repeat(3 * PATCHES_MAX));
        let top_line = |note: &OpenNote| {
            let mut lines = Buffer::empty(Rect::new(0, 0, 9, 4));
            note.area.render(lines.area, &mut lines);
            let mut area = note.area.clone();
            area.move_cursor(CursorMove::Top);
            area.move_cursor(CursorMove::InViewport);
            area.cursor().0
        };
        notes[0].go_to(4 * (PATCHES_MAX + 3));
        assert_eq!(top_line(&notes[0]), PATCHES_MAX);
        notes[0].go_to(4 * PATCHES_MAX + 1);
        let mut edit = notes[1].doc.edit(1);
        for line in 0..3 * PATCHES_MAX {
            edit.text(BODY).insert(6 * line, "- ").expect("inside");
        }
        let delta = edit.commit();
        notes[0]
            .merge(&delta, 2)
            .expect("the delta has no missing dependencies");
        assert_eq!(top_line(&notes[0]), PATCHES_MAX);
        press(&mut notes[0], Key::Char('y'));
        assert_eq!(notes[0].area.lines()[PATCHES_MAX], "- Myap");
        assert_eq!(shown(&notes[0]), notes[0].doc.text(BODY).to_string());
    }

    #[test]
    fn undo_affects_only_local_edits() {
        let mut notes = two("");
        notes[0].paste("mine ", 1).expect("it is short");
        exchange(&mut notes);
        notes[1].go_to(5);
        notes[1].paste("yours", 1).expect("it is short");
        exchange(&mut notes);
        assert!(notes[0].undo(3));
        assert_eq!(shown(&notes[0]), "yours");
        exchange(&mut notes);
        assert_eq!(shown(&notes[1]), "yours");
        assert!(notes[0].redo(4) && !notes[0].redo(4));
        assert_eq!(shown(&notes[0]), "mine yours");
    }

    #[test]
    fn diff_uses_the_cursor_to_locate_an_edit_in_repeated_letters() {
        assert_eq!(difference("balloon", "ballloon", 3), (2..2, "l".into()));
        assert_eq!(difference("balloon", "baloon", 3), (3..4, String::new()));
        assert_eq!(difference("🧭a", "🧭ba", 2), (1..1, "b".into()));
        assert_eq!(difference("same", "same", 0), (0..0, String::new()));
    }

    #[test]
    fn edits_preserve_crlf() {
        let mut notes = two("a\r\nb");
        press(&mut notes[0], Key::Char('x'));
        notes[1].go_to(4);
        notes[1].paste("c", 1).expect("it is short");
        exchange(&mut notes);
        assert_eq!(notes[0].doc.text(BODY).to_string(), "xa\r\nbc");
        assert_eq!(notes[1].doc.text(BODY).to_string(), "xa\r\nbc");
    }

    #[test]
    fn crlf_is_edited_as_one_line_break() {
        for (keys, expected) in [
            (&[Key::End, Key::Char('x')][..], "ax\r\nb"),
            (&[Key::End, Key::Delete], "ab"),
            (&[Key::Down, Key::Backspace], "ab"),
            (&[Key::Right, Key::Right, Key::Char('x')], "a\r\nxb"),
            (&[Key::End, Key::Enter, Key::Char('x')], "a\r\nx\r\nb"),
        ] {
            let [mut note, _] = two("a\r\nb");
            for &key in keys {
                press(&mut note, key);
            }
            assert_eq!(note.doc.text(BODY).to_string(), expected);
        }
    }

    #[test]
    fn cursor_follows_remote_edits_in_crlf_text() {
        let mut notes = two("Boots\r\nMap");
        notes[0].go_to(8);
        notes[1].paste("Tent\nRope\n", 1).expect("it is short");
        exchange(&mut notes);
        press(&mut notes[0], Key::Char('y'));
        assert_eq!(
            notes[0].doc.text(BODY).to_string(),
            "Tent\r\nRope\r\nBoots\r\nMyap"
        );
    }

    /// Generates an editor index (0 or 1) and a key to press in it. Index 2 means that the editors sync instead.
    fn key_press() -> impl Strategy<Value = (usize, Input)> {
        let keys = prop::sample::select(vec![
            Key::Char('a'),
            Key::Char('🧭'),
            Key::Enter,
            Key::Backspace,
            Key::Delete,
            Key::Left,
            Key::Right,
            Key::Up,
            Key::Down,
            Key::Home,
            Key::End,
        ]);
        let key = (keys, any::<bool>(), any::<bool>());
        let input = key.prop_map(|(key, shift, alt)| Input {
            key,
            ctrl: false,
            alt: alt && matches!(key, Key::Backspace | Key::Delete),
            shift: shift && !matches!(key, Key::Char(_)),
        });
        (0..3usize, input)
    }

    proptest! {
        #[test]
        fn text_area_matches_the_document_after_random_keys_and_syncs(key_presses in prop::collection::vec(key_press(), 0..60), text in "one two\r?\n\r?\nthree") {
            let mut notes = two(&text);
            for (who, input) in key_presses {
                match notes.get_mut(who) {
                    Some(note) => note.input(&input, 1).expect("it is short"),
                    None => exchange(&mut notes),
                }
                for note in &notes {
                    prop_assert_eq!(shown(note), note.doc.text(BODY).to_string().replace("\r\n", "\n"));
                    prop_assert!(!shown(note).contains('\r'));
                }
            }
            exchange(&mut notes);
            prop_assert_eq!(shown(&notes[0]), shown(&notes[1]));
        }
    }
}
