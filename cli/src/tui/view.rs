//! Draws the note list, the open note and the status line.

mod help;
mod note;
mod people;

use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, List, ListItem, ListState, Paragraph};

pub(super) use self::help::HELP_LINES;
use self::help::{draw_help, keys};
use self::note::draw_note;
use self::people::colour;
use super::model::{Focus, Model, Prompt};
use crate::output::one_line;

/// The minimum terminal width for showing the note list and the note side by side.
const BOTH_MIN: u16 = 64;
const LIST_WIDTH: u16 = 28;
/// The width of the longest save indicator.
const STATUS_WIDTH_MIN: usize = " saved on two relays ".len();
/// The most lines that the status area takes.
const FOOT_MAX: u16 = 4;

/// Draws the screen.
pub(crate) fn draw(model: &Model, frame: &mut Frame<'_>) {
    let status = status_lines(model, frame.area().width);
    let foot = (status.len() as u16).clamp(1, FOOT_MAX);
    let rows = Layout::vertical([Constraint::Min(0), Constraint::Length(foot)]);
    let [main, foot] = rows.areas(frame.area());
    let is_in_note = model.focus != Focus::Notes;
    if let Some(from) = model.help_scroll {
        draw_help(model, from, frame, main);
    } else if main.width >= BOTH_MIN {
        let halves = Layout::horizontal([Constraint::Length(LIST_WIDTH), Constraint::Min(0)]);
        let [list, text] = halves.areas(main);
        draw_list(model, frame, list);
        draw_note(model, frame, text);
    } else if is_in_note && model.open.is_some() {
        draw_note(model, frame, main);
    } else {
        draw_list(model, frame, main);
    }
    draw_foot(model, status, frame, foot);
}

fn frame_of(title: &str, has_focus: bool) -> Block<'static> {
    let style = if has_focus {
        Style::new().fg(Color::Cyan)
    } else {
        Style::new().add_modifier(Modifier::DIM)
    };
    Block::bordered()
        .border_type(BorderType::Rounded)
        .border_style(style)
        .title(format!(" {} ", one_line(title)))
}

fn draw_list(model: &Model, frame: &mut Frame<'_>, place: Rect) {
    let title = match &model.query {
        Some(query) => format!("Notes with “{query}”"),
        None => "Notes".to_owned(),
    };
    let block = frame_of(&title, model.focus == Focus::Notes);
    if model.notes.is_empty() {
        let hint = match model.query {
            Some(_) => "no matches: Esc clears",
            None => "no notes yet: n adds one",
        };
        let hint = Paragraph::new(hint).dim().block(block);
        return frame.render_widget(hint, place);
    }
    let items = model.notes.iter().map(|note| {
        // Put the coloured markers of peers before the title, because a long title would push them off the screen.
        let here = model.visitors(&note.name);
        let signs = here.map(|person| Span::styled("●", colour(person)));
        let mut line: Vec<_> = signs.collect();
        if !line.is_empty() {
            line.push(" ".into());
        }
        line.push(one_line(&note.title).into());
        ListItem::new(Line::from(line))
    });
    let list = List::new(items)
        .block(block)
        .highlight_style(Style::new().add_modifier(Modifier::REVERSED));
    let mut state = ListState::default().with_selected(Some(model.selected));
    frame.render_stateful_widget(list, place, &mut state);
}

/// Returns the lines of the status area.
fn status_lines(model: &Model, width: u16) -> Vec<String> {
    if model.prompt_input.is_some() {
        return model.message.iter().map(|said| one_line(said)).collect();
    }
    let said = model.message.as_ref().or(model.trouble.as_ref());
    let status = said.map_or_else(
        || {
            let saved = model.open.as_ref().map(|_| model.saved.to_string());
            let parts = saved.into_iter().chain([model.link.clone()]);
            let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
            parts.join(" · ")
        },
        Clone::clone,
    );
    let width = usize::from(width).saturating_sub(2).max(1);
    let status = one_line(&status);
    let lines = textwrap::wrap(&status, width).into_iter();
    lines.map(|line| format!(" {line} ")).collect()
}

fn draw_foot(model: &Model, status: Vec<String>, frame: &mut Frame<'_>, place: Rect) {
    if let Some((question, draft)) = &model.prompt_input {
        let prompt_input = Line::from(match question {
            Prompt::New => " Title of the new note: ",
            Prompt::Title => " Title: ",
            Prompt::Todo => " To do: ",
            Prompt::Reword(_) => " Edit to-do: ",
            Prompt::Tags => " Tags, comma-separated: ",
            Prompt::Unlist => " Unlist this note on all devices? y or n: ",
            Prompt::Find => " Find (↓ next, ↑ before): ",
            Prompt::Search => " Find in all notes: ",
        });
        let said = Line::from(status.concat());
        let parts = [
            Constraint::Length(prompt_input.width() as u16),
            Constraint::Min(8),
            Constraint::Max((said.width() as u16).min(place.width / 3)),
        ];
        let [left, middle, right] = Layout::horizontal(parts).spacing(1).areas(place);
        frame.render_widget(prompt_input.bold(), left);
        frame.render_widget(&draft.area, middle);
        return frame.render_widget(said.bold(), right);
    }
    // The status has priority, and key hints fill the remaining width.
    let last = status
        .last()
        .map_or(0, |line| Line::from(line.as_str()).width());
    // Reserve the width of the longest save indicator, so that the key hints do not shift when the indicator changes.
    let last = last.max(STATUS_WIDTH_MIN);
    let room = usize::from(place.width).saturating_sub(last + 1);
    let mut hints = Line::default();
    for key in keys(model) {
        let next = Span::from(format!("{key}  "));
        if hints.width() + next.width() > room {
            break;
        }
        hints.push_span(next);
    }
    let at_end = Rect {
        y: place.bottom().saturating_sub(1),
        height: place.height.min(1),
        ..place
    };
    frame.render_widget(hints.alignment(Alignment::Right).dim(), at_end);
    for (line, row) in status.into_iter().zip(place.rows()) {
        let width = row.width.min(Line::from(line.as_str()).width() as u16);
        frame.render_widget(Line::from(line), Rect { width, ..row });
    }
}

#[cfg(test)]
mod tests;
