//! Draws collaborators' cursors, selections and names.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line;

use crate::note::BODY;
use crate::output::one_line;
use crate::tui::OpenNote;
use crate::tui::people::Person;

/// Returns a peer's text colour.
pub(super) fn colour(person: &Person) -> Style {
    Style::new().fg(nearest(person.colour))
}

/// Returns the nearest colour in the 6×6×6 cube of 256-colour terminals.
fn nearest(colour: [u8; 3]) -> Color {
    let [red, green, blue] = colour.map(|part| match part {
        0..48 => 0,
        48..115 => 1,
        _ => (part - 35) / 40,
    });
    Color::Indexed(16 + 36 * red + 6 * green + blue)
}

/// Draws peers' cursors over the rendered text.
pub(super) fn draw_carets<'a>(
    open: &OpenNote,
    people: impl Iterator<Item = &'a Person>,
    buffer: &mut Buffer,
    place: Rect,
) {
    let text = open.doc.text(BODY);
    let mut rows = None;
    for person in people {
        let Some(cursors) = &person.cursor else {
            continue;
        };
        let rows = rows.get_or_insert_with(|| rows_of(open, place));
        let ends = cursors.map(|cursor| open.line_of(text.resolve(&cursor).chars));
        let [anchor, head] = ends;
        let selected = anchor.min(head)..anchor.max(head);
        for (y, row) in (place.y..).zip(rows.iter()) {
            for (x, at) in (place.x..).zip(&row.cells) {
                if selected.contains(at) && at.1 < row.line_end {
                    let style = colour(person).add_modifier(Modifier::UNDERLINED);
                    buffer[(x, y)].set_style(style);
                }
            }
        }
        let mut places = (place.y..).zip(rows.iter());
        if let Some((y, x)) = places.find_map(|(y, row)| Some((y, row.column_of(head)?))) {
            let style = Style::new()
                .fg(Color::White)
                .bg(nearest(person.colour))
                .add_modifier(Modifier::BOLD | Modifier::UNDERLINED);
            buffer[(place.x + x as u16, y)].set_style(style);
            write_name(
                person,
                buffer,
                Rect {
                    y,
                    height: 1,
                    ..place
                },
            );
        }
    }
}

/// A line of the screen.
struct Row {
    /// The line and column in the text that each terminal cell of the row shows.
    cells: Vec<(usize, usize)>,
    /// The length in characters of the text line that this screen row belongs to.
    line_end: usize,
}

impl Row {
    /// Returns the screen column of a text position in this row. The end of a line that fills the row maps to the last column.
    fn column_of(&self, (line, column): (usize, usize)) -> Option<usize> {
        let found = self.cells.iter().position(|&at| at == (line, column));
        let is_beyond = column == self.line_end && column > 0;
        let last = self.cells.len().checked_sub(1)?;
        found.or_else(|| (is_beyond && self.cells[last] == (line, column - 1)).then_some(last))
    }
}

/// Draws the local cursor at the end of a full row, where the text area omits it.
pub(super) fn draw_own_at_edge(open: &OpenNote, buffer: &mut Buffer, place: Rect) {
    let cursor = open.area.screen_cursor();
    let row = cursor.row.checked_sub(open.area.scroll_offset().0.into());
    let row = row.filter(|&row| row < place.height.into() && cursor.col >= place.width.into());
    if let Some(row) = row {
        let cell = &mut buffer[(place.right() - 1, place.y + row as u16)];
        cell.set_style(open.area.cursor_style());
    }
}

fn rows_of(open: &OpenNote, place: Rect) -> Vec<Row> {
    let top = usize::from(open.area.scroll_offset().0);
    let mut rows: Vec<Row> = Vec::new();
    for y in 0..usize::from(place.height) {
        let at = |x| {
            let at = open.area.screen_to_data(top + y, x);
            (at.0, at.1)
        };
        let cells: Vec<_> = (0..usize::from(place.width)).map(at).collect();
        // Past the end of the text, `screen_to_data` repeats the last row.
        if cells.is_empty() || rows.last().is_some_and(|last| last.cells[0] == cells[0]) {
            break;
        }
        let line_end = open.area.lines()[cells[0].0].chars().count();
        rows.push(Row { cells, line_end });
    }
    rows
}

/// Draws a name at the end of a row, if there is room.
fn write_name(person: &Person, buffer: &mut Buffer, row: Rect) {
    let name = Line::styled(format!(" {}", one_line(&person.name)), colour(person));
    let width = name.width() as u16 + 1;
    let is_free =
        |x: u16| buffer[(x, row.y)].symbol() == " " && buffer[(x, row.y)].modifier.is_empty();
    // Other peers' names may already occupy the end of the row. Place this name to their left.
    let taken = row.columns().rev().take_while(|cell| !is_free(cell.x));
    let taken = taken.count() as u16;
    let end = row.right().saturating_sub(taken + u16::from(taken > 0));
    if end < row.x + width || !(end - width..end).all(is_free) {
        return;
    }
    buffer.set_line(end - width + 1, row.y, &name, width - 1);
}
