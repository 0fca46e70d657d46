//! Applies actions to the model.

use driftwood_client::DocumentName;
use driftwood_crdt::{Dot, EditError};
use ratatui_textarea::{Input, Key};

use super::draft::Draft;
use super::keys::Action;
use super::model::{Focus, Listed, Model, Question};
use super::view::HELP_LINES;
use super::{graphemes, OpenNote};
use crate::note;

/// The text area's key for it.
const CUT: Input = Input {
    key: Key::Cut,
    ctrl: false,
    alt: false,
    shift: false,
};

/// The text area scrolls no further.
const LINES_MAX: usize = u16::MAX as usize;

/// What is left to do for whoever has the documents.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Wish {
    /// To open a note.
    Open(DocumentName),
    /// To make a note with this title, and open it.
    Make(String),
    /// To take a note off the list.
    Unlist(DocumentName),
    /// To list only the notes that have this in them; all, if it is empty.
    Search(String),
    /// To give this to the clipboard.
    Copy(String),
    /// To draw all anew.
    Redraw,
    /// To end.
    Quit,
}

impl Model {
    /// Does what somebody wants.
    pub(crate) fn update(
        &mut self,
        action: Action,
        now_ms: u64,
    ) -> Result<Option<Wish>, EditError> {
        self.said = None;
        match action {
            Action::Quit => {
                self.keep_answer(now_ms)?;
                return Ok(Some(Wish::Quit));
            }
            Action::Redraw => return Ok(Some(Wish::Redraw)),
            Action::Help => {
                self.helps = match self.helps {
                    None => Some(0),
                    Some(_) => None,
                }
            }
            Action::Save => {
                self.said = Some(format!("edits are saved as you type: {}", self.saved));
            }
            Action::Choose(by) => return Ok(self.choose(by)),
            Action::Write => self.turn_to(Focus::Text),
            Action::Todos => self.turn_to(Focus::Todos),
            Action::Leave if self.asked.is_some() => {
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
                self.divide();
                return self.copy(action == Action::Cut, now_ms);
            }
            Action::Undo | Action::Redo => {
                let done = self.open.as_mut().is_some_and(|open| match action {
                    Action::Undo => open.undo(now_ms),
                    _ => open.redo(now_ms),
                });
                if !done {
                    self.said = Some("nothing to undo or redo".to_owned());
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

    fn choose(&mut self, by: isize) -> Option<Wish> {
        if let Some(line) = &mut self.helps {
            let next = usize::from(*line).saturating_add_signed(by);
            *line = next.min(HELP_LINES) as u16;
            return None;
        }
        if self.focus == Focus::Todos {
            self.open.as_mut()?.choose_todo(by);
            return None;
        }
        let last = self.notes.len().saturating_sub(1);
        self.chosen = self.chosen.saturating_add_signed(by).min(last);
        self.chosen_name().map(Wish::Open)
    }

    fn leave(&mut self) -> Option<Wish> {
        if self.focus == Focus::Notes {
            return self.sought.take().map(|_| Wish::Search(String::new()));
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
        if let Some((Question::Find, _)) = self.asked.take() {
            self.find_words("");
        }
        self.turn_to(self.focus);
    }

    fn input(&mut self, input: &Input, now_ms: u64) -> Result<(), EditError> {
        match (&mut self.asked, &mut self.open) {
            (Some((question, draft)), _) => {
                graphemes::input(&mut draft.area, input);
                if *question == Question::Find {
                    let words = draft.text();
                    self.find_words(&words);
                }
                Ok(())
            }
            (None, Some(open)) if self.focus == Focus::Text => open.input(input, now_ms),
            _ => Ok(()),
        }
    }

    /// Text that came from the clipboard: undone by itself.
    pub(crate) fn paste(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        self.divide();
        let put = self.put(text, now_ms);
        self.divide();
        put
    }

    /// What is written next is undone by itself.
    fn divide(&mut self) {
        if let Some(open) = &mut self.open {
            open.undo.stop_grouping();
        }
    }

    /// Text that was typed.
    pub(crate) fn put(&mut self, text: &str, now_ms: u64) -> Result<(), EditError> {
        self.said = None;
        match (&mut self.asked, &mut self.open) {
            (Some((question, draft)), _) => {
                let lines = text.split(['\r', '\n', '\t']);
                let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
                draft.area.insert_str(lines.join(" "));
                if *question == Question::Find {
                    let words = draft.text();
                    self.find_words(&words);
                }
            }
            (None, Some(open)) if self.focus == Focus::Text => open.paste(text, now_ms)?,
            _ => self.said = Some("not pasted: press Enter to edit the text first".to_owned()),
        }
        Ok(())
    }

    fn copy(&mut self, is_cut: bool, now_ms: u64) -> Result<Option<Wish>, EditError> {
        let Some(open) = &mut self.open else {
            return Ok(None);
        };
        if !open.area.is_selecting() {
            self.said = Some("nothing is selected (use Shift+arrows); ^Q quits".to_owned());
            return Ok(None);
        }
        if is_cut {
            open.input(&CUT, now_ms)?;
        } else {
            open.area.copy();
            self.said = Some("copied".to_owned());
        }
        Ok(Some(Wish::Copy(open.area.yank_text())))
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
            self.said = Some("not found".to_owned());
        }
    }

    /// Where an answer cannot be written, the question stays, and the answer with it.
    fn answer(&mut self, now_ms: u64) -> Result<Option<Wish>, EditError> {
        let Some((question, draft)) = &self.asked else {
            return Ok(None);
        };
        let (question, text) = (question.clone(), draft.text());
        match question {
            Question::Find => {
                self.find(|open| open.area.search_forward(false));
                return Ok(None);
            }
            Question::Todo if !text.is_empty() => {
                self.keep_answer(now_ms)?;
                self.ask(Question::Todo);
                return Ok(None);
            }
            _ => self.keep_answer(now_ms)?,
        }
        self.stop_asking();
        Ok(match question {
            Question::New => Some(Wish::Make(text)),
            Question::Search => Some(Wish::Search(text)),
            Question::Unlist if text.to_lowercase().starts_with('y') => self
                .open
                .as_ref()
                .map(|open| Wish::Unlist(open.name.clone())),
            _ => None,
        })
    }

    /// Writes an answer that belongs to the open note, also when somebody leaves without the last key.
    pub(crate) fn keep_answer(&mut self, now_ms: u64) -> Result<(), EditError> {
        let (Some((question, draft)), Some(open)) = (&self.asked, &mut self.open) else {
            return Ok(());
        };
        let (base, text) = (draft.base(), draft.text());
        match *question {
            Question::Title if text != base.trim() => open.set_title(&text, now_ms)?,
            Question::Todo if !text.is_empty() => open.add_todo(&text, now_ms)?,
            Question::Reword(id) => open.reword(id, base, &text, now_ms)?,
            Question::Tags => open.set_tags(base, &text, now_ms)?,
            _ => return Ok(()),
        }
        self.asked = None;
        Ok(())
    }

    /// Ends the question for the title of a new note, if something was answered.
    pub(crate) fn take_new_title(&mut self) -> Option<String> {
        let is_meant = |(question, draft): &mut (Question, Draft)| {
            *question == Question::New && !draft.text().is_empty()
        };
        self.asked.take_if(is_meant).map(|(_, draft)| draft.text())
    }

    fn ask(&mut self, question: Question) {
        let open = self.open.as_ref();
        let there = match &question {
            Question::New | Question::Search => Some(String::new()),
            Question::Todo | Question::Find | Question::Unlist => open.map(|_| String::new()),
            Question::Title => open.map(|open| note::title(&open.doc)),
            Question::Tags => open.map(OpenNote::tags_line),
            Question::Reword(id) => open.and_then(|open| open.words(*id)),
        };
        if let Some(there) = there {
            if question == Question::Find {
                self.turn_to(Focus::Text);
            }
            self.asked = Some((question, Draft::new(&there)));
            self.turn_to(self.focus);
        }
    }

    /// To reword the chosen to-do, or to write the first one.
    fn reword(&mut self) {
        let chosen: Option<Dot> = self.open.as_ref().and_then(OpenNote::todo).map(|it| it.id);
        self.ask(chosen.map_or(Question::Todo, Question::Reword));
    }

    /// Takes what others have written into what is being answered.
    pub(crate) fn follow(&mut self) {
        let (Some((question, draft)), Some(open)) = (&mut self.asked, &self.open) else {
            return;
        };
        let shared = match question {
            Question::Title => Some(note::title(&open.doc)),
            Question::Reword(id) => open.words(*id),
            _ => None,
        };
        if let Some(shared) = shared {
            draft.follow(&shared);
        }
    }

    fn turn_to(&mut self, focus: Focus) {
        if let Some(open) = &mut self.open {
            let asked = self.asked.as_ref().map(|(question, _)| question);
            let is_seen = asked.is_none_or(|question| *question == Question::Find);
            open.show_cursor(focus == Focus::Text && is_seen);
            self.focus = focus;
        }
    }

    /// The name of the note that is chosen.
    pub(crate) fn chosen_name(&self) -> Option<DocumentName> {
        let chosen = self.notes.get(self.chosen)?;
        Some(chosen.name.clone())
    }

    /// Shows a note.
    pub(crate) fn show(&mut self, mut open: OpenNote, now_ms: u64) {
        let place = self.notes.iter().position(|note| note.name == open.name);
        self.chosen = place.unwrap_or(self.chosen);
        if let Some(left) = self.open.take() {
            open.area.set_yank_text(left.area.yank_text());
            self.left.insert(left.name.clone(), left.leave());
        }
        if let Some(left) = self.left.remove(&open.name) {
            open.take_up(left, now_ms);
        }
        if let Some(sought) = &self.sought {
            open.seek(sought);
            open.area.search_forward(true);
        }
        if open.area.lines().len() > LINES_MAX {
            self.said = Some("too many lines to display; use `driftwood edit`".to_owned());
        }
        self.open = Some(open);
    }

    /// Shows other notes in the list; the chosen one stays chosen.
    pub(crate) fn list(&mut self, notes: Vec<Listed>) {
        let chosen = self.chosen_name();
        let place = notes
            .iter()
            .position(|note| Some(&note.name) == chosen.as_ref());
        self.chosen = place.unwrap_or(self.chosen.min(notes.len().saturating_sub(1)));
        self.notes = notes;
    }
}

#[cfg(test)]
mod tests;
