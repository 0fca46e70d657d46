//! Maps keys to actions, depending on the focus.

use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use ratatui_textarea::{Input, Key};

use super::model::{Focus, Model, Prompt};

/// A user command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Quit,
    /// Toggles the help screen.
    Help,
    Redraw,
    /// Shows whether the open note is saved.
    Save,
    /// Moves the selection down by this many rows.
    Choose(isize),
    /// Focuses the text.
    Write,
    /// Focuses the to-dos.
    Todos,
    /// Moves the focus back to the note's text or the note list. If a prompt is open, closes it and saves its input instead,
    /// because the user can undo a save.
    Leave,
    /// Cancels the prompt.
    Drop,
    /// Opens a prompt.
    Ask(Prompt),
    /// Edits the selected to-do's text.
    Reword,
    /// Toggles the selected to-do.
    Tick,
    /// Moves the selected to-do down by this many rows.
    Move(isize),
    /// Deletes the selected to-do.
    Remove,
    Undo,
    Redo,
    /// Confirms the prompt.
    Answer,
    /// Jumps to the previous search match.
    Before,
    Copy,
    Cut,
    /// A key for a text area.
    Type(Input),
}

/// The number of rows that Page Up and Page Down move.
const PAGE: isize = 10;

/// Returns the action bound to a key.
pub(crate) fn action(model: &Model, key: KeyEvent) -> Option<Action> {
    if key.kind == KeyEventKind::Release {
        return None;
    }
    let letter = match key.code {
        KeyCode::Char(letter) if key.modifiers.contains(KeyModifiers::CONTROL) => {
            Some(letter.to_ascii_lowercase())
        }
        _ => None,
    };
    let common = match (key.code, letter) {
        (_, Some('q')) => Some(Action::Quit),
        (_, Some('l')) => Some(Action::Redraw),
        (KeyCode::F(1), _) | (_, Some('g')) => Some(Action::Help),
        _ => None,
    };
    if common.is_some() {
        return common;
    }
    if model.help_scroll.is_some() {
        return match in_list(key) {
            Some(Action::Choose(by)) => Some(Action::Choose(by)),
            // Any other key closes the help screen.
            _ => Some(Action::Help),
        };
    }
    if let Some((question, _)) = &model.prompt_input {
        return Some(in_question(question, key, letter));
    }
    match (key.code, letter) {
        (_, Some('n')) => Some(Action::Ask(Prompt::New)),
        (_, Some('t')) => Some(Action::Ask(Prompt::Title)),
        (_, Some('o')) => Some(Action::Todos),
        (_, Some('s')) => Some(Action::Save),
        (_, Some('z')) => Some(Action::Undo),
        (_, Some('y' | 'r')) => Some(Action::Redo),
        _ => match model.focus {
            Focus::Notes => in_notes(key, letter),
            Focus::Todos => in_todos(key, letter),
            Focus::Text => Some(in_text(key, letter)),
        },
    }
}

/// Returns the character that a key inserts, if that is its only effect.
pub(crate) fn letter(model: &Model, event: &Event) -> Option<char> {
    let key = event.as_key_press_event()?;
    let is_in_text =
        model.focus == Focus::Text && model.prompt_input.is_none() && model.help_scroll.is_none();
    let is_plain = (key.modifiers - KeyModifiers::SHIFT).is_empty();
    match key.code {
        _ if !is_in_text || !is_plain => None,
        KeyCode::Char(letter) => Some(letter),
        KeyCode::Enter => Some('\n'),
        KeyCode::Tab => Some('\t'),
        _ => None,
    }
}

/// Terminals report Escape followed quickly by a key as Alt plus that key. Returns the key without Alt, unless the text
/// area uses that Alt shortcut.
pub(crate) fn after_escape(model: &Model, key: KeyEvent) -> Option<KeyEvent> {
    let KeyCode::Char(letter) = key.code else {
        return None;
    };
    let is_typing = model.focus == Focus::Text || model.prompt_input.is_some();
    let is_used = is_typing && "bfhdnpv[]<>".contains(letter);
    let is_both = key.modifiers - KeyModifiers::SHIFT == KeyModifiers::ALT && !is_used;
    is_both.then(|| KeyEvent::new(key.code, key.modifiers - KeyModifiers::ALT))
}

fn in_list(key: KeyEvent) -> Option<Action> {
    let by = match key.code {
        KeyCode::Up | KeyCode::Char('k') => -1,
        KeyCode::Down | KeyCode::Char('j') => 1,
        KeyCode::PageUp => -PAGE,
        KeyCode::PageDown => PAGE,
        KeyCode::Home | KeyCode::Char('g') => isize::MIN,
        KeyCode::End | KeyCode::Char('G') => isize::MAX,
        KeyCode::Char('?') => return Some(Action::Help),
        KeyCode::Char('#') => return Some(Action::Ask(Prompt::Tags)),
        KeyCode::Char('t') => return Some(Action::Ask(Prompt::Title)),
        KeyCode::Char('u') => return Some(Action::Undo),
        _ => return None,
    };
    Some(Action::Choose(by))
}

fn in_notes(key: KeyEvent, letter: Option<char>) -> Option<Action> {
    match (key.code, letter) {
        (_, Some('c')) => Some(Action::Quit),
        (_, Some('f')) => Some(Action::Ask(Prompt::Search)),
        (_, Some('j' | 'm')) => Some(Action::Write),
        (_, Some(_)) => None,
        (KeyCode::Enter | KeyCode::Tab | KeyCode::Right | KeyCode::Char('i'), _) => {
            Some(Action::Write)
        }
        (KeyCode::Char('n'), _) => Some(Action::Ask(Prompt::New)),
        (KeyCode::Char('o'), _) => Some(Action::Todos),
        (KeyCode::Char('d') | KeyCode::Delete, _) => Some(Action::Ask(Prompt::Unlist)),
        (KeyCode::Char('/'), _) => Some(Action::Ask(Prompt::Search)),
        (KeyCode::Char('q'), _) => Some(Action::Quit),
        (KeyCode::Esc, _) => Some(Action::Leave),
        _ => in_list(key),
    }
}

fn in_todos(key: KeyEvent, letter: Option<char>) -> Option<Action> {
    let is_far = key
        .modifiers
        .intersects(KeyModifiers::ALT | KeyModifiers::SHIFT);
    match (key.code, letter) {
        (_, Some('j' | 'm')) => Some(Action::Reword),
        (_, Some('c')) => Some(Action::Leave),
        (_, Some('f')) => Some(Action::Ask(Prompt::Find)),
        (_, Some(_)) => None,
        (KeyCode::Up, _) if is_far => Some(Action::Move(-1)),
        (KeyCode::Down, _) if is_far => Some(Action::Move(1)),
        (KeyCode::Char('K' | '-'), _) => Some(Action::Move(-1)),
        (KeyCode::Char('J' | '+'), _) => Some(Action::Move(1)),
        (KeyCode::Char(' ' | 'x'), _) => Some(Action::Tick),
        (KeyCode::Char('n' | 'a' | 'o') | KeyCode::Insert, _) => Some(Action::Ask(Prompt::Todo)),
        (KeyCode::Enter | KeyCode::Char('e' | 'i'), _) => Some(Action::Reword),
        (KeyCode::Char('d') | KeyCode::Delete, _) => Some(Action::Remove),
        (KeyCode::Tab | KeyCode::Esc | KeyCode::Char('q'), _) => Some(Action::Leave),
        _ => in_list(key),
    }
}

fn in_text(key: KeyEvent, letter: Option<char>) -> Action {
    let plain = |key| {
        Action::Type(Input {
            key,
            ..Input::default()
        })
    };
    match (key.code, letter) {
        (KeyCode::Esc, _) => Action::Leave,
        (_, Some('f')) => Action::Ask(Prompt::Find),
        (_, Some('c')) => Action::Copy,
        (_, Some('x')) => Action::Cut,
        (_, Some('v')) => plain(Key::Paste),
        // A line feed, which programs and some terminals send instead of Enter.
        (_, Some('j')) => plain(Key::Enter),
        // Deletes to the start of the line, as in a shell.
        (_, Some('u')) => to_start(),
        _ => Action::Type(key.into()),
    }
}

fn in_question(question: &Prompt, key: KeyEvent, letter: Option<char>) -> Action {
    match (key.code, letter) {
        (KeyCode::Esc, _) => Action::Leave,
        (_, Some('c')) => Action::Drop,
        // A prompt has one line, so any line break confirms it.
        (KeyCode::Enter, _) | (_, Some('j' | 'm')) => Action::Answer,
        (KeyCode::Down, _) | (_, Some('f')) if *question == Prompt::Find => Action::Answer,
        (KeyCode::Up, _) if *question == Prompt::Find => Action::Before,
        (_, Some('u')) => to_start(),
        (KeyCode::Tab, _) => Action::Type(Input::default()),
        _ => Action::Type(key.into()),
    }
}

/// Deletes from the start of the line to the cursor.
fn to_start() -> Action {
    Action::Type(Input {
        key: Key::Char('j'),
        ctrl: true,
        ..Input::default()
    })
}
