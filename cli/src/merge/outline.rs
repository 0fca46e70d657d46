//! The nesting of Markdown lines, which decides what an added line belongs to.

const HEADING_LEVELS: usize = 6;

/// Returns whether a line opens or closes a code block.
pub(super) fn is_fence(line: &str) -> bool {
    let text = line.trim_start();
    text.starts_with("```") || text.starts_with("~~~")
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
