//! Edits the to-dos and tags of the open note.
//!
//! Each action is one undo step. A to-do is identified by its element ID, so other users can move it during an edit.

use driftwood_crdt::{Dot, Edit, EditError};

use super::OpenNote;
use super::draft::merge_strings;
use crate::note::{self, Todo};

/// The selected to-do.
#[derive(Default)]
pub(super) struct Selection {
    id: Option<Dot>,
    /// The selected to-do's last known index, used if that to-do is deleted.
    place: usize,
}

/// The text that the local user last wrote to a to-do, and the to-do's text before that edit (`base`).
pub(super) struct Reworded {
    base: String,
    text: String,
}

impl OpenNote {
    /// Returns the to-dos and the selected index.
    pub(crate) fn todos(&self) -> (Vec<Todo>, usize) {
        let todos = note::todos(&self.doc);
        let place = todos
            .iter()
            .position(|todo| Some(todo.id) == self.selected.id);
        let place = place.unwrap_or(self.selected.place.min(todos.len().saturating_sub(1)));
        (todos, place)
    }

    /// Returns the selected to-do.
    pub(crate) fn todo(&self) -> Option<Todo> {
        let (mut todos, place) = self.todos();
        (place < todos.len()).then(|| todos.swap_remove(place))
    }

    /// Returns a to-do's text, unless it was deleted.
    pub(crate) fn words(&self, id: Dot) -> Option<String> {
        let todo = note::todos(&self.doc).into_iter().find(|it| it.id == id);
        todo.map(|todo| todo.text)
    }

    /// Moves the selection by `by` rows. The selection is stored as an ID, so remote insertions cannot shift it to
    /// another to-do.
    pub(crate) fn choose_todo(&mut self, by: isize) {
        let (todos, place) = self.todos();
        let place = place.saturating_add_signed(by);
        self.selected.place = place.min(todos.len().saturating_sub(1));
        self.selected.id = todos.get(self.selected.place).map(|todo| todo.id);
    }

    /// Appends a to-do and selects it.
    pub(crate) fn add_todo(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        self.step(now_ms, |edit| note::add_todo(edit, text))?;
        self.choose_todo(isize::MAX);
        Ok(())
    }

    /// Toggles the selected to-do.
    pub(crate) fn tick(&mut self, now_ms: u64) -> Result<(), EditError> {
        let Some(todo) = self.todo() else {
            return Ok(());
        };
        self.step(now_ms, |edit| note::set_done(edit, &todo, !todo.done))
    }

    /// Moves the selected to-do.
    pub(crate) fn move_todo(&mut self, by: isize, now_ms: u64) -> Result<(), EditError> {
        let (todos, place) = self.todos();
        let to = place.checked_add_signed(by).and_then(|to| todos.get(to));
        let (Some(todo), Some(to)) = (todos.get(place), to) else {
            return Ok(());
        };
        self.step(now_ms, |edit| note::move_todo(edit, todo, to))
    }

    /// Deletes the selected to-do.
    pub(crate) fn remove_todo(&mut self, now_ms: u64) -> Result<(), EditError> {
        let Some(todo) = self.todo() else {
            return Ok(());
        };
        self.step(now_ms, |edit| note::remove_todo(edit, &todo))?;
        self.choose_todo(0);
        Ok(())
    }

    /// Saves a to-do's new text, which the user edited from `base`. An empty text deletes the to-do. A to-do that was
    /// deleted meanwhile is recreated.
    pub(crate) fn reword(
        &mut self,
        id: Dot,
        base: &str,
        text: &str,
        now_ms: u64,
    ) -> Result<(), EditError> {
        if text == base.trim() {
            return Ok(());
        }
        let todos = note::todos(&self.doc);
        let Some(todo) = todos.iter().find(|todo| todo.id == id) else {
            if text.is_empty() {
                return Ok(());
            }
            return self.add_todo(text, now_ms);
        };
        if text.is_empty() {
            self.step(now_ms, |edit| note::remove_todo(edit, todo))?;
            self.choose_todo(0);
            return Ok(());
        }
        self.step(now_ms, |edit| note::reword(edit, todo, text))?;
        let (base, text) = (base.to_owned(), text.to_owned());
        self.reworded.insert(id, Reworded { base, text });
        Ok(())
    }

    /// Resolves conflicts between to-do texts. Where a concurrent remote write has hidden the local user's text, this merges
    /// the two texts and writes the result.
    pub(super) fn merge_todo_conflicts(&mut self, now_ms: u64) {
        if self.reworded.is_empty() {
            return;
        }
        for todo in note::todos(&self.doc) {
            let own = self.reworded.get(&todo.id);
            let Some(own) = own.filter(|own| note::has_other_words(&self.doc, &todo, &own.text))
            else {
                continue;
            };
            let both = merge_strings(&own.base, &own.text, &todo.text);
            self.reworded.remove(&todo.id);
            if let Ok((text, _)) = both {
                // Ignore a failed write: if the merged text exceeds the size limit, the to-do keeps the remote user's text.
                let _ = self.step(now_ms, |edit| note::reword(edit, &todo, &text));
                // Remember the merged text. A third user's concurrent write may hide it, and it must then be merged again.
                let base = todo.text;
                self.reworded.insert(todo.id, Reworded { base, text });
            }
        }
    }

    /// Formats the tags as a comma-separated line for editing. Tags that contain a comma are omitted, so the edit
    /// cannot change them.
    pub(crate) fn tags_line(&self) -> String {
        let mut tags = note::tags(&self.doc);
        tags.retain(|tag| !tag.contains(','));
        tags.join(", ")
    }

    /// Adds and removes tags according to the difference between the comma-separated lists `old` and `new`.
    pub(crate) fn set_tags(&mut self, old: &str, new: &str, now_ms: u64) -> Result<(), EditError> {
        let (old, new) = (tags_in(old), tags_in(new));
        if old == new {
            return Ok(());
        }
        self.step(now_ms, |edit| {
            for tag in old.iter().filter(|tag| !new.contains(tag)) {
                note::remove_tag(edit, tag)?;
            }
            for tag in new.iter().filter(|tag| !old.contains(tag)) {
                note::add_tag(edit, tag)?;
            }
            Ok(())
        })
    }

    /// Runs an edit as its own undo step.
    pub(super) fn step(
        &mut self,
        now_ms: u64,
        write: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>,
    ) -> Result<(), EditError> {
        self.undo.stop_grouping();
        let written = (self.doc.edit_recorded(now_ms, &mut self.undo)).transact(write);
        self.undo.stop_grouping();
        written
    }
}

fn tags_in(line: &str) -> Vec<&str> {
    let tags = line
        .split(',')
        .map(|tag| tag.trim().trim_start_matches('#'));
    tags.filter(|tag| !tag.is_empty()).collect()
}

#[cfg(test)]
mod tests;
