//! Applies actions to the model.

use driftwood_client::DocumentName;
use driftwood_crdt::{Dot, EditError};
use ratatui_textarea::{Input, Key};

use super::draft::Draft;
use super::keys::Action;
use super::model::{Focus, Listed, Model, Prompt};
use super::view::HELP_LINES;
use super::{OpenNote, graphemes};
use crate::note;

const CUT: Input = Input {
    key: Key::Cut,
    ctrl: false,
    alt: false,
    shift: false,
};

/// The most lines that the text area can scroll through.
const LINES_MAX: usize = u16::MAX as usize;

/// A side effect that `update` asks its caller to perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Open(DocumentName),
    /// Creates and opens a note with this title.
    Make(String),
    Unlist(DocumentName),
    /// Filters the list. An empty query removes the filter.
    Search(String),
    /// Copies text to the clipboard.
    Copy(String),
    Redraw,
    Quit,
}

impl Model {
    /// Applies an action, and returns its effect.
    pub(crate) fn update(
        &mut self,
        action: Action,
        now_ms: u64,
    ) -> Result<Option<Effect>, EditError> {
        self.message = None;
        match action {
            Action::Quit => {
                self.keep_answer(now_ms)?;
                return Ok(Some(Effect::Quit));
            }
            Action::Redraw => return Ok(Some(Effect::Redraw)),
            Action::Help => {
                self.help_scroll = match self.help_scroll {
                    None => Some(0),
                    Some(_) => None,
                }
            }
            Action::Save => {
                self.message = Some(format!("edits are saved as you type: {}", self.saved));
            }
            Action::Choose(by) => return Ok(self.choose(by)),
            Action::Write => self.turn_to(Focus::Text),
            Action::Todos => self.turn_to(Focus::Todos),
            Action::Leave if self.prompt_input.is_some() => {
                self.keep_answer(now_ms)?;
                self.stop_asking();
            }
            Action::Leave => return Ok(self.leave()),
            Action::Drop => self.stop_asking(),
            Action::Ask(question) => self.ask(question),
            Action::Reword => self.reword(),
            Action::Answer => return self.answer(now_ms),
            Action::Before => self.find(|open| open.area.search_back(false)),
            Action::Type(input) => self.input(&input, now_ms)?,
            Action::Copy | Action::Cut => {
                self.start_undo_step();
                return self.copy(action == Action::Cut, now_ms);
            }
            Action::Undo | Action::Redo => {
                let done = self.open.as_mut().is_some_and(|open| match action {
                    Action::Undo => open.undo(now_ms),
                    _ => open.redo(now_ms),
                });
                if !done {
                    self.message = Some("nothing to undo or redo".to_owned());
                }
            }
            Action::Tick | Action::Move(_) | Action::Remove => {
                if let Some(open) = &mut self.open {
                    match action {
                        Action::Tick => open.tick(now_ms)?,
                        Action::Move(by) => open.move_todo(by, now_ms)?,
                        _ => open.remove_todo(now_ms)?,
                    }
                }
            }
        }
        Ok(None)
    }

    fn choose(&mut self, by: isize) -> Option<Effect> {
        if let Some(line) = &mut self.help_scroll {
            let next = usize::from(*line).saturating_add_signed(by);
            *line = next.min(HELP_LINES) as u16;
            return None;
        }
        if self.focus == Focus::Todos {
            self.open.as_mut()?.choose_todo(by);
            return None;
        }
        let last = self.notes.len().saturating_sub(1);
        self.selected = self.selected.saturating_add_signed(by).min(last);
        self.selected_name().map(Effect::Open)
    }

    fn leave(&mut self) -> Option<Effect> {
        if self.focus == Focus::Notes {
            return self.query.take().map(|_| Effect::Search(String::new()));
        }
        let is_in_text = self.focus == Focus::Text;
        self.turn_to(if is_in_text {
            Focus::Notes
        } else {
            Focus::Text
        });
        None
    }

    fn stop_asking(&mut self) {
        if let Some((Prompt::Find, _)) = self.prompt_input.take() {
            self.find_words("");
        }
        self.turn_to(self.focus);
    }

    fn input(&mut self, input: &Input, now_ms: u64) -> Result<(), EditError> {
        match (&mut self.prompt_input, &mut self.open) {
            (Some((question, draft)), _) => {
                graphemes::input(&mut draft.area, input);
                if *question == Prompt::Find {
                    let words = draft.text();
                    self.find_words(&words);
                }
                Ok(())
            }
            (None, Some(open)) if self.focus == Focus::Text => open.input(input, now_ms),
            _ => Ok(()),
        }
    }

    /// Inserts clipboard text as its own undo step.
    pub(crate) fn paste(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        self.start_undo_step();
        let put = self.put(text, now_ms);
        self.start_undo_step();
        put
    }

    /// Starts a new undo step.
    fn start_undo_step(&mut self) {
        if let Some(open) = &mut self.open {
            open.undo.stop_grouping();
        }
    }

    /// Inserts typed text.
    pub(crate) fn put(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        self.message = None;
        match (&mut self.prompt_input, &mut self.open) {
            (Some((question, draft)), _) => {
                let lines = text.split(['\r', '\n', '\t']);
                let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
                draft.area.insert_str(lines.join(" "));
                if *question == Prompt::Find {
                    let words = draft.text();
                    self.find_words(&words);
                }
            }
            (None, Some(open)) if self.focus == Focus::Text => open.paste(text, now_ms)?,
            _ => self.message = Some("not pasted: press Enter to edit the text first".to_owned()),
        }
        Ok(())
    }

    fn copy(&mut self, is_cut: bool, now_ms: u64) -> Result<Option<Effect>, EditError> {
        let Some(open) = &mut self.open else {
            return Ok(None);
        };
        if !open.area.is_selecting() {
            self.message = Some("nothing is selected (use Shift+arrows); ^Q quits".to_owned());
            return Ok(None);
        }
        if is_cut {
            open.input(&CUT, now_ms)?;
        } else {
            open.area.copy();
            self.message = Some("copied".to_owned());
        }
        Ok(Some(Effect::Copy(open.area.yank_text())))
    }

    fn find_words(&mut self, words: &str) {
        if let Some(open) = &mut self.open {
            open.seek(words);
        }
        if !words.is_empty() {
            self.find(|open| open.area.search_forward(true));
        }
    }

    fn find(&mut self, go: impl FnOnce(&mut OpenNote) -> bool) {
        if !self.open.as_mut().is_some_and(go) {
            self.message = Some("not found".to_owned());
        }
    }

    /// Confirms the prompt. If the edit fails, the prompt stays open.
    fn answer(&mut self, now_ms: u64) -> Result<Option<Effect>, EditError> {
        let Some((question, draft)) = &self.prompt_input else {
            return Ok(None);
        };
        let (question, text) = (question.clone(), draft.text());
        match question {
            Prompt::Find => {
                self.find(|open| open.area.search_forward(false));
                return Ok(None);
            }
            Prompt::Todo if !text.is_empty() => {
                self.keep_answer(now_ms)?;
                self.ask(Prompt::Todo);
                return Ok(None);
            }
            _ => self.keep_answer(now_ms)?,
        }
        self.stop_asking();
        Ok(match question {
            Prompt::New => Some(Effect::Make(text)),
            Prompt::Search => Some(Effect::Search(text)),
            Prompt::Unlist if text.to_lowercase().starts_with('y') => self
                .open
                .as_ref()
                .map(|open| Effect::Unlist(open.name.clone())),
            _ => None,
        })
    }

    /// Saves the prompt's input to the open note, even if it was not confirmed.
    pub(crate) fn keep_answer(&mut self, now_ms: u64) -> Result<(), EditError> {
        let (Some((question, draft)), Some(open)) = (&self.prompt_input, &mut self.open) else {
            return Ok(());
        };
        let (base, text) = (draft.base(), draft.text());
        match *question {
            Prompt::Title if text != base.trim() => open.set_title(&text, now_ms)?,
            Prompt::Todo if !text.is_empty() => open.add_todo(&text, now_ms)?,
            Prompt::Reword(id) => open.reword(id, base, &text, now_ms)?,
            Prompt::Tags => open.set_tags(base, &text, now_ms)?,
            _ => return Ok(()),
        }
        self.prompt_input = None;
        Ok(())
    }

    /// Closes the new-note prompt and returns its title, if one was entered.
    pub(crate) fn take_new_title(&mut self) -> Option<String> {
        let is_meant = |(question, draft): &mut (Prompt, Draft)| {
            *question == Prompt::New && !draft.text().is_empty()
        };
        self.prompt_input
            .take_if(is_meant)
            .map(|(_, draft)| draft.text())
    }

    fn ask(&mut self, question: Prompt) {
        let open = self.open.as_ref();
        let there = match &question {
            Prompt::New | Prompt::Search => Some(String::new()),
            Prompt::Todo | Prompt::Find | Prompt::Unlist => open.map(|_| String::new()),
            Prompt::Title => open.map(|open| note::title(&open.doc)),
            Prompt::Tags => open.map(OpenNote::tags_line),
            Prompt::Reword(id) => open.and_then(|open| open.words(*id)),
        };
        if let Some(there) = there {
            if question == Prompt::Find {
                self.turn_to(Focus::Text);
            }
            self.prompt_input = Some((question, Draft::new(&there)));
            self.turn_to(self.focus);
        }
    }

    /// Edits the selected to-do, or creates the first one.
    fn reword(&mut self) {
        let selected: Option<Dot> = self.open.as_ref().and_then(OpenNote::todo).map(|it| it.id);
        self.ask(selected.map_or(Prompt::Todo, Prompt::Reword));
    }

    /// Merges remote changes into the open prompt.
    pub(crate) fn follow(&mut self) {
        let (Some((question, draft)), Some(open)) = (&mut self.prompt_input, &self.open) else {
            return;
        };
        let shared = match question {
            Prompt::Title => Some(note::title(&open.doc)),
            Prompt::Reword(id) => open.words(*id),
            _ => None,
        };
        if let Some(shared) = shared {
            draft.follow(&shared);
        }
    }

    fn turn_to(&mut self, focus: Focus) {
        if let Some(open) = &mut self.open {
            let prompt_input = self.prompt_input.as_ref().map(|(question, _)| question);
            let is_seen = prompt_input.is_none_or(|question| *question == Prompt::Find);
            open.show_cursor(focus == Focus::Text && is_seen);
            self.focus = focus;
        }
    }

    pub(crate) fn selected_name(&self) -> Option<DocumentName> {
        let selected = self.notes.get(self.selected)?;
        Some(selected.name.clone())
    }

    /// Shows a note.
    pub(crate) fn show(&mut self, mut open: OpenNote, now_ms: u64) {
        let place = self.notes.iter().position(|note| note.name == open.name);
        self.selected = place.unwrap_or(self.selected);
        if let Some(left) = self.open.take() {
            open.area.set_yank_text(left.area.yank_text());
            self.left.insert(left.name.clone(), left.leave());
        }
        if let Some(left) = self.left.remove(&open.name) {
            open.restore(left, now_ms);
        }
        if let Some(query) = &self.query {
            open.seek(query);
            open.area.search_forward(true);
        }
        if open.area.lines().len() > LINES_MAX {
            self.message = Some("too many lines to display; use `driftwood edit`".to_owned());
        }
        self.open = Some(open);
    }

    /// Drops the undo history of a closed note.
    pub(crate) fn forget(&mut self, name: &DocumentName) {
        self.left.remove(name);
    }

    /// Replaces the list, and keeps the selection.
    pub(crate) fn list(&mut self, notes: Vec<Listed>) {
        let selected = self.selected_name();
        let place = notes
            .iter()
            .position(|note| Some(&note.name) == selected.as_ref());
        self.selected = place.unwrap_or(self.selected.min(notes.len().saturating_sub(1)));
        self.notes = notes;
    }
}

#[cfg(test)]
mod tests;
