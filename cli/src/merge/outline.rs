//! The nesting of Markdown lines, which decides what an added line belongs to.

const HEADING_LEVELS: usize = 6;

/// A line that opens or closes a code block, which may be inside quotes and list items.
pub(super) struct Fence<'a> {
    /// The markers of the quotes and list items.
    prefix: &'a str,
    marks: &'a str,
    info: &'a str,
}

impl<'a> Fence<'a> {
    pub(super) fn of(line: &'a str) -> Option<Self> {
        let mut text = line.trim_start();
        while let Some(rest) = text.strip_prefix('>').or_else(|| strip_list_marker(text)) {
            text = rest.trim_start();
        }
        let mark = text.chars().next().filter(|it| "`~".contains(*it))?;
        let info = text.trim_start_matches(mark);
        let marks = &text[..text.len() - info.len()];
        let is_inline_code = mark == '`' && info.contains('`');
        (marks.len() >= 3 && !is_inline_code).then(|| Self {
            prefix: &line[..line.len() - text.len()],
            marks,
            info,
        })
    }

    pub(super) fn closes(&self, opening: &Self) -> bool {
        let markers = self.prefix.chars().filter(|it| !it.is_whitespace());
        markers.eq(opening.prefix.chars().filter(|it| *it == '>'))
            && self.marks.starts_with(opening.marks)
            && self.info.trim().is_empty()
    }
}

pub(super) fn strip_list_marker(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let rest = if rest.len() < text.len() {
        rest.strip_prefix(['.', ')'])
    } else {
        rest.strip_prefix(['-', '*', '+'])
    };
    rest?.strip_prefix([' ', '\t'])
}

pub(super) fn is_fence(line: &str) -> bool {
    Fence::of(line).is_some()
}

pub(super) fn is_heading(line: &str) -> bool {
    depth(line) <= HEADING_LEVELS
}

/// Returns a number that is larger for a line inside another's section or list item.
pub(super) fn depth(line: &str) -> usize {
    let level = line.len() - line.trim_start_matches('#').len();
    if (1..=HEADING_LEVELS).contains(&level) && line[level..].starts_with(' ') {
        level
    } else {
        HEADING_LEVELS + 1 + line.len() - line.trim_start().len()
    }
}

fn depths<'a>(lines: &'a [&str]) -> impl Iterator<Item = usize> + 'a {
    let visible = lines.iter().filter(|line| !line.trim().is_empty());
    visible.map(|line| depth(line))
}

/// Returns the depth of the first line that is not blank.
pub(super) fn opening_depth(lines: &[&str]) -> Option<usize> {
    depths(lines).next()
}

/// Returns whether `lines` would end the section or list item that `following` continues.
pub(super) fn leaves_section_of(lines: &[&str], following: &[&str]) -> bool {
    opening_depth(following).is_some_and(|opening| depths(lines).any(|it| it < opening))
}
