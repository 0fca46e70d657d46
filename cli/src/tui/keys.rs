//! Maps keys to actions, depending on the focus.

use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use ratatui_textarea::{Input, Key};

use super::model::{Focus, Model, Question};

/// What somebody wants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// To leave.
    Quit,
    /// To see what can be done, or not any more.
    Help,
    /// To see the screen drawn anew, after another program wrote on it.
    Redraw,
    /// To hear where all is saved.
    Save,
    /// Another note or to-do, so many further down.
    Choose(isize),
    /// To go on in the text of the chosen note.
    Write,
    /// To go on in its to-dos.
    Todos,
    /// Back to the text or to the list. An answer is written all the same, as it can be undone.
    Leave,
    /// To leave an answer unwritten.
    Drop,
    /// To be asked something.
    Ask(Question),
    /// To write other words for the chosen to-do.
    Reword,
    /// To check a to-do off, or not any more.
    Tick,
    /// A to-do further down.
    Move(isize),
    /// To take a to-do away.
    Remove,
    /// Not to have written what was written last.
    Undo,
    /// To have written it after all.
    Redo,
    /// To answer.
    Answer,
    /// The place before, of those that were searched for.
    Before,
    /// What is selected, for the clipboard as well.
    Copy,
    /// The same, and to take it away.
    Cut,
    /// A key for a text area.
    Type(Input),
}

/// How far a page of a list goes.
const PAGE: isize = 10;

/// What a key means; nothing, for most.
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
    if model.helps.is_some() {
        return match in_list(key) {
            Some(Action::Choose(by)) => Some(Action::Choose(by)),
            // Any other key ends it.
            _ => Some(Action::Help),
        };
    }
    if let Some((question, _)) = &model.asked {
        return Some(in_question(question, key, letter));
    }
    match (key.code, letter) {
        (_, Some('n')) => Some(Action::Ask(Question::New)),
        (_, Some('t')) => Some(Action::Ask(Question::Title)),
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

/// The letter that a key writes into the text, if it does nothing else.
pub(crate) fn letter(model: &Model, event: &Event) -> Option<char> {
    let key = event.as_key_press_event()?;
    let is_in_text = model.focus == Focus::Text && model.asked.is_none() && model.helps.is_none();
    let is_plain = (key.modifiers - KeyModifiers::SHIFT).is_empty();
    match key.code {
        _ if !is_in_text || !is_plain => None,
        KeyCode::Char(letter) => Some(letter),
        KeyCode::Enter => Some('\n'),
        KeyCode::Tab => Some('\t'),
        _ => None,
    }
}

/// The key that came right after Escape: so fast that the terminal, `tmux` or `ssh` made one key with Alt of both. The text has
/// a use for some of those.
pub(crate) fn after_escape(model: &Model, key: KeyEvent) -> Option<KeyEvent> {
    let KeyCode::Char(letter) = key.code else {
        return None;
    };
    let is_typing = model.focus == Focus::Text || model.asked.is_some();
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
        KeyCode::Char('#') => return Some(Action::Ask(Question::Tags)),
        KeyCode::Char('t') => return Some(Action::Ask(Question::Title)),
        KeyCode::Char('u') => return Some(Action::Undo),
        _ => return None,
    };
    Some(Action::Choose(by))
}

fn in_notes(key: KeyEvent, letter: Option<char>) -> Option<Action> {
    match (key.code, letter) {
        (_, Some('c')) => Some(Action::Quit),
        (_, Some('f')) => Some(Action::Ask(Question::Search)),
        (_, Some('j' | 'm')) => Some(Action::Write),
        (_, Some(_)) => None,
        (KeyCode::Enter | KeyCode::Tab | KeyCode::Right | KeyCode::Char('i'), _) => {
            Some(Action::Write)
        }
        (KeyCode::Char('n'), _) => Some(Action::Ask(Question::New)),
        (KeyCode::Char('o'), _) => Some(Action::Todos),
        (KeyCode::Char('d') | KeyCode::Delete, _) => Some(Action::Ask(Question::Unlist)),
        (KeyCode::Char('/'), _) => Some(Action::Ask(Question::Search)),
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
        (_, Some('f')) => Some(Action::Ask(Question::Find)),
        (_, Some(_)) => None,
        (KeyCode::Up, _) if is_far => Some(Action::Move(-1)),
        (KeyCode::Down, _) if is_far => Some(Action::Move(1)),
        (KeyCode::Char('K' | '-'), _) => Some(Action::Move(-1)),
        (KeyCode::Char('J' | '+'), _) => Some(Action::Move(1)),
        (KeyCode::Char(' ' | 'x'), _) => Some(Action::Tick),
        (KeyCode::Char('n' | 'a' | 'o') | KeyCode::Insert, _) => Some(Action::Ask(Question::Todo)),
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
        (_, Some('f')) => Action::Ask(Question::Find),
        (_, Some('c')) => Action::Copy,
        (_, Some('x')) => Action::Cut,
        (_, Some('v')) => plain(Key::Paste),
        // A line break, where programs type and in some terminals.
        (_, Some('j')) => plain(Key::Enter),
        // As in a shell: what is before the cursor in its line.
        (_, Some('u')) => to_start(),
        _ => Action::Type(key.into()),
    }
}

fn in_question(question: &Question, key: KeyEvent, letter: Option<char>) -> Action {
    match (key.code, letter) {
        (KeyCode::Esc, _) => Action::Leave,
        (_, Some('c')) => Action::Drop,
        // It is one line.
        (KeyCode::Enter, _) | (_, Some('j' | 'm')) => Action::Answer,
        (KeyCode::Down, _) | (_, Some('f')) if *question == Question::Find => Action::Answer,
        (KeyCode::Up, _) if *question == Question::Find => Action::Before,
        (_, Some('u')) => to_start(),
        (KeyCode::Tab, _) => Action::Type(Input::default()),
        _ => Action::Type(key.into()),
    }
}

/// To delete all that is before the cursor in its line.
fn to_start() -> Action {
    Action::Type(Input {
        key: Key::Char('j'),
        ctrl: true,
        ..Input::default()
    })
}
