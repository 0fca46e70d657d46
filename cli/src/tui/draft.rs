//! A single-line editor for a last-writer-wins value, such as a title.
//!
//! Remote writes are merged into the draft, so saving it keeps the edits of both users.

use driftwood_crdt::{ChangeKind, Doc, EditError, Kind, Path, ReplicaId, TextPatch};
use ratatui::style::{Modifier, Style};
use ratatui_textarea::{CursorMove, TextArea};

use super::open_note::moved;
use crate::text_edits::{replacements, write};

const LINE: &str = "line";

pub(crate) struct Draft {
    pub(crate) area: TextArea<'static>,
    /// The document's value that the user's input is based on.
    base: String,
}

impl Draft {
    pub(crate) fn new(base: &str) -> Self {
        let base = plain(base);
        let area = area(&base, base.chars().count());
        Self { area, base }
    }

    pub(crate) fn text(&self) -> String {
        self.area.lines().join(" ").trim().to_owned()
    }

    pub(crate) fn base(&self) -> &str {
        &self.base
    }

    /// Merges a remotely changed value into the input. The cursor stays next to the same characters.
    pub(crate) fn follow(&mut self, shared: &str) {
        let shared = plain(shared);
        if shared == self.base {
            return;
        }
        let mine = self.area.lines().join(" ");
        if let Ok((text, patches)) = merge_strings(&self.base, &mine, &shared) {
            let cursor = patches.iter().fold(self.area.cursor().1, moved);
            self.area = area(&text, cursor);
        }
        self.base = shared;
    }
}

/// Replaces each line break with one space, as the web demo does.
fn plain(text: &str) -> String {
    text.replace("\r\n", " ").replace(['\r', '\n'], " ")
}

fn area(text: &str, cursor: usize) -> TextArea<'static> {
    let mut area = TextArea::new(vec![text.to_owned()]);
    area.set_cursor_line_style(Style::new());
    area.set_cursor_style(Style::new().add_modifier(Modifier::REVERSED));
    let cursor = u16::try_from(cursor).unwrap_or(u16::MAX);
    area.move_cursor(CursorMove::Jump(0, cursor));
    area
}

/// Merges two edits of a string with a text CRDT. Returns the result and its changes relative to `mine`.
pub(super) fn merge_strings(
    base: &str,
    mine: &str,
    theirs: &str,
) -> Result<(String, Vec<TextPatch>), EditError> {
    let mut here = Doc::new(ReplicaId::new(2));
    here.edit(0).text(LINE).insert(0, base)?;
    let _known = here.edit(0).commit();
    let mut there = here.clone();
    let _nothing = there.set_replica(ReplicaId::new(1));
    write(&mut here.edit(0).text(LINE), &replacements(base, mine))?;
    write(&mut there.edit(0).text(LINE), &replacements(base, theirs))?;
    let _known = here.edit(0).commit();
    let changes = here
        .merge(&there.edit(0).commit())
        .expect("both replicas started from the same base text");
    let patches = match changes.of(&Path::root(LINE, Kind::Text)) {
        Some(ChangeKind::Text(patches)) => patches.clone(),
        _ => Vec::new(),
    };
    Ok((here.text(LINE).to_string(), patches))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_edits_are_merged_into_unsaved_input() {
        let mut draft = Draft::new("buy a tent");
        draft.area.insert_str(" and pegs");
        draft.follow("buy a large tent");
        assert_eq!(draft.text(), "buy a large tent and pegs");
        draft.area.insert_str("!");
        draft.follow("buy a large tent");
        assert_eq!(draft.text(), "buy a large tent and pegs!");
    }

    #[test]
    fn unedited_input_is_replaced_by_a_new_remote_value() {
        let mut draft = Draft::new("one\ntwo");
        assert_eq!(draft.text(), "one two");
        draft.follow("three");
        assert_eq!(draft.text(), "three");
    }
}
