//! Draws the key hints and the help screen.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::Stylize as _;
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Wrap};

use super::frame_of;
use crate::tui::model::{Focus, Model};

/// Returns the key hints for the current focus, most useful first.
pub(super) fn keys(model: &Model) -> &'static [&'static str] {
    match (model.focus, &model.open) {
        _ if model.help_scroll.is_some() => &["any key goes back", "↓ more"],
        (Focus::Text, _) => &[
            "F1 help",
            "^Q quit",
            "Esc notes",
            "^Z undo",
            "^O to-dos",
            "^F find",
            "^N new",
        ],
        (Focus::Todos, _) => &[
            "? help",
            "n new",
            "Space done",
            "Enter reword",
            "d delete",
            "Esc text",
            "# tags",
        ],
        (_, Some(_)) => &[
            "? help",
            "q quit",
            "Enter write",
            "n new",
            "/ find",
            "o to-dos",
            "t title",
        ],
        _ => &["? help", "q quit", "n new"],
    }
}

const ALL: &[(&str, &[(&str, &str)])] = &[
    (
        "Everywhere",
        &[
            ("^Q", "quit; edits are saved as you type"),
            ("^Z  ^Y", "undo, redo your own edits"),
            ("^N  ^T", "new note, edit title"),
            ("^O", "the to-dos"),
            ("^L", "redraw the screen"),
            ("^C", "cancel a prompt"),
        ],
    ),
    (
        "In the text",
        &[
            ("^F", "find"),
            ("Shift+arrows", "select; ^X cut, ^C copy, ^V paste"),
            ("^A ^E ^W ^U ^K", "as in a shell"),
            ("Esc", "to the notes"),
        ],
    ),
    (
        "In the notes",
        &[
            ("↑ ↓  Enter", "select, edit"),
            ("/", "find in all notes"),
            ("n  t  #  o  d", "new, title, tags, to-dos, delete"),
        ],
    ),
    (
        "In the to-dos",
        &[
            ("n  Enter  d", "new, edit, delete"),
            ("Space", "toggle done"),
            ("K  J", "move up, down"),
            ("#  u", "tags, undo"),
            ("Esc", "to the text"),
        ],
    ),
];

/// The scroll limit of the help screen.
pub(in crate::tui) const HELP_LINES: usize = 20;

/// Draws the help screen, starting with the section for the current focus.
pub(super) fn draw_help(model: &Model, from: u16, frame: &mut Frame<'_>, place: Rect) {
    let here = match model.focus {
        Focus::Text => 1,
        Focus::Notes => 2,
        Focus::Todos => 3,
    };
    let order = [here]
        .into_iter()
        .chain((0..ALL.len()).filter(|&at| at != here));
    let mut lines = Vec::new();
    for (title, keys) in order.map(|at| ALL[at]) {
        lines.push(Line::from(format!(" {title}")).bold());
        let keys = keys.iter();
        lines.extend(keys.map(|(key, what)| Line::from(format!("   {key:<16}{what}"))));
    }
    let help = Paragraph::new(lines)
        .wrap(Wrap { trim: false })
        .scroll((from, 0))
        .block(frame_of("Keyboard shortcuts", true));
    frame.render_widget(help, place);
}
