//! Draws the open note with its to-dos, tags and collaborators.

use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style, Stylize as _};
use ratatui::text::{Line, Span, Text};
use ratatui::widgets::{Block, Borders, List, ListItem, ListState, Paragraph};

use super::frame_of;
use super::people::{colour, draw_carets, draw_own_at_edge};
use crate::note::{self, Todo};
use crate::output::one_line;
use crate::tui::OpenNote;
use crate::tui::model::{Focus, Model};

/// The minimum pane height for showing both the text and the to-dos.
const BOTH_MIN: u16 = 6;

pub(super) fn draw_note(model: &Model, frame: &mut Frame<'_>, place: Rect) {
    let Some(open) = &model.open else {
        let hint = Paragraph::new("choose a note, or create one with n").dim();
        return frame.render_widget(hint.block(frame_of("", false)), place);
    };
    let is_here = model.focus != Focus::Notes;
    let title = title(model, open);
    let mut block = frame_of(&title, is_here);
    let room = usize::from(place.width).saturating_sub(Line::from(title).width() + 4);
    // Peers are shown by name, or as dots if space is short.
    let here = [true, false].map(|has_names| who(model, open, has_names));
    if let Some(here) = here.into_iter().find(|here| here.width() <= room) {
        block = block.title(here);
    }
    let (todos, selected) = open.todos();
    let done = todos.iter().filter(|todo| todo.done).count();
    let count = format!("{done} of {} done", todos.len());
    let inside = block.inner(place);
    let height = todos_height(inside.height, todos.len(), model.focus == Focus::Todos);
    let tags = note::tags(&open.doc).into_iter();
    let mut beside: Vec<String> = tags.map(|tag| format!("#{tag}")).collect();
    beside.extend((height == 0 && !todos.is_empty()).then(|| count.clone()));
    if !beside.is_empty() {
        block = block.title_bottom(format!(" {} ", one_line(&beside.join(" "))));
    }
    frame.render_widget(block, place);
    let parts = Layout::vertical([Constraint::Min(0), Constraint::Length(height)]);
    let [text, below] = parts.areas(inside);
    if !text.is_empty() {
        frame.render_widget(&open.area, text);
        draw_own_at_edge(open, frame.buffer_mut(), text);
        draw_carets(open, model.others(&open.name), frame.buffer_mut(), text);
    }
    if !below.is_empty() {
        let selected = (model.focus == Focus::Todos).then_some(selected);
        draw_todos(&todos, selected, &count, frame, below);
    }
}

/// Returns the note's title, or its name if it has none, followed by any conflicting titles from concurrent edits.
fn title(model: &Model, open: &OpenNote) -> String {
    let row = model.notes.iter().find(|row| row.name == open.name);
    let title = match note::title(&open.doc) {
        title if title.is_empty() => {
            row.map_or_else(|| open.name.to_string(), |row| row.title.clone())
        }
        title => title,
    };
    match note::other_titles(&open.doc) {
        others if others.is_empty() => title,
        others => format!("{title} (also called {})", others.join(", ")),
    }
}

/// Formats a coloured dot for each peer that has the note open, followed by the peer's name if `has_names` is set.
fn who(model: &Model, open: &OpenNote, has_names: bool) -> Line<'static> {
    let here = model.others(&open.name).map(|person| {
        let text = if has_names {
            format!("● {} ", one_line(&person.name))
        } else {
            "●".to_owned()
        };
        Span::styled(text, colour(person).remove_modifier(Modifier::DIM))
    });
    here.collect::<Line<'_>>().alignment(Alignment::Right)
}

/// Returns the height of the to-do pane, including its heading.
fn todos_height(room: u16, count: usize, has_focus: bool) -> u16 {
    let wanted = u16::try_from(count.max(1) + 1).unwrap_or(u16::MAX);
    match (has_focus, room < BOTH_MIN) {
        (true, true) => room,
        (true, false) => wanted.max(room / 3).min(room * 2 / 3),
        (false, true) => 0,
        (false, false) if count == 0 => 0,
        (false, false) => wanted.min(room / 3),
    }
}

fn draw_todos(
    todos: &[Todo],
    selected: Option<usize>,
    count: &str,
    frame: &mut Frame<'_>,
    place: Rect,
) {
    let block = Block::new()
        .borders(Borders::TOP)
        .border_style(Style::new().add_modifier(Modifier::DIM))
        .title(format!(" To do: {count} "));
    if todos.is_empty() {
        let hint = Paragraph::new("no to-dos yet: n adds one").dim();
        return frame.render_widget(hint.block(block), place);
    }
    let width = usize::from(place.width).max(8);
    let items = todos.iter().map(|todo| {
        let mark = if todo.done { "[x] " } else { "[ ] " };
        let options = textwrap::Options::new(width)
            .initial_indent(mark)
            .subsequent_indent("    ");
        let words = one_line(&todo.text);
        let lines = textwrap::wrap(&words, options).into_iter();
        let lines = lines.map(|line| Line::from(line.into_owned()));
        let text: Text<'_> = lines.collect();
        ListItem::new(if todo.done { text.dim() } else { text })
    });
    let list = List::new(items)
        .block(block)
        .highlight_style(Style::new().add_modifier(Modifier::REVERSED));
    let mut state = ListState::default().with_selected(selected);
    frame.render_stateful_widget(list, place, &mut state);
}
