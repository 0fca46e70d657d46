//! Checks that a merge keeps the Markdown constructs whose lines depend on each other.
//!
//! The checks compare the result with the two sides, and parse no content. A construct that was already broken on a side passes.

use std::collections::{BTreeMap, BTreeSet};

use super::outline::{Fence, strip_list_marker};

type Lines<'a> = &'a [&'a str];

pub(super) fn is_intact(merged: Lines<'_>, sides: [Lines<'_>; 2]) -> bool {
    keeps_blocks(merged, sides) && keeps_tables(merged, sides) && keeps_labels(merged, sides)
}

/// The language of a code block is unknown, so the block must be one that a side wrote. So must a definition of several lines.
fn keeps_blocks(merged: Lines<'_>, sides: [Lines<'_>; 2]) -> bool {
    let blocks = |lines| [code_blocks(lines), indented_blocks(lines)].concat();
    let known: BTreeSet<_> = sides.into_iter().flat_map(blocks).collect();
    blocks(merged).iter().all(|it| known.contains(it))
}

/// Returns the indented code blocks outside lists, and the definitions that continue on indented lines.
fn indented_blocks(lines: Lines<'_>) -> Vec<Lines<'_>> {
    let is_blank = |line: &&str| line.trim().is_empty();
    let is_margin = |line: &&str| line.starts_with(|c: char| !c.is_whitespace());
    let mut blocks = Vec::new();
    for part in lines.chunk_by(|_, next| !is_margin(next)) {
        let part = &part[..part
            .iter()
            .rposition(|it| !is_blank(it))
            .map_or(0, |at| at + 1)];
        match part {
            [first, _, ..] if first.starts_with('[') && first.contains("]:") => blocks.push(part),
            [first, blank, rest @ ..] if is_blank(blank) && strip_list_marker(first).is_none() => {
                let is_code =
                    |it: &&str| is_blank(it) || it.starts_with("    ") || it.starts_with('\t');
                blocks.extend(rest.iter().all(is_code).then_some(rest));
            }
            _ => {}
        }
    }
    blocks
}

/// Returns the fenced blocks. A block that is never closed runs to the end.
fn code_blocks(mut lines: Lines<'_>) -> Vec<Lines<'_>> {
    let mut blocks = Vec::new();
    while let Some((start, opening)) =
        (lines.iter().enumerate()).find_map(|(at, line)| Some((at, Fence::of(line)?)))
    {
        lines = &lines[start..];
        let closes = |line: &&str| Fence::of(line).is_some_and(|it| it.closes(&opening));
        let end = lines[1..]
            .iter()
            .position(closes)
            .map_or(lines.len(), |at| at + 2);
        blocks.push(&lines[..end]);
        lines = &lines[end..];
    }
    blocks
}

/// Each row must stand under the columns that its author saw.
fn keeps_tables(merged: Lines<'_>, sides: [Lines<'_>; 2]) -> bool {
    let mut known: BTreeMap<&str, Vec<Option<&str>>> = BTreeMap::new();
    for (row, header) in sides.into_iter().flat_map(rows) {
        known.entry(row).or_default().push(header);
    }
    rows(merged)
        .into_iter()
        .all(|(row, header)| match known.get(row) {
            Some(headers) => headers.iter().any(|it| match (it, header) {
                (Some(seen), Some(header)) => have_same_columns(seen, header),
                (seen, header) => *seen == header,
            }),
            // Both sides have edited the row.
            None => header.is_none_or(|it| cells(it).len() == cells(row).len()),
        })
}

/// Returns each line that has a `|`, with the header of its table if it is in one.
fn rows(lines: Lines<'_>) -> Vec<(&str, Option<&str>)> {
    let is_delimiter = |line: &str| {
        line.contains('|') && line.contains('-') && line.chars().all(|c| "|-:> \t".contains(c))
    };
    let (mut rows, mut header) = (Vec::new(), None);
    for (at, &line) in lines.iter().enumerate() {
        if line.contains('|') {
            let starts_table = lines.get(at + 1).is_some_and(|it| is_delimiter(it));
            header = header.or(starts_table.then_some(line));
            rows.push((line, header));
        } else {
            header = None;
        }
    }
    rows
}

fn cells(row: &str) -> Vec<String> {
    let row = row.trim().replace("\\|", "");
    let row = row.strip_prefix('|').unwrap_or(&row);
    let cells = row.strip_suffix('|').unwrap_or(row).split('|');
    cells.map(|it| it.trim().to_owned()).collect()
}

/// A column may be renamed, but not added, removed or moved.
fn have_same_columns(a: &str, b: &str) -> bool {
    let (a, b) = (cells(a), cells(b));
    let is_in_place =
        |(old, new): (&String, &String)| old == new || !(b.contains(old) || a.contains(new));
    a.len() == b.len() && a.iter().zip(&b).all(is_in_place)
}

/// The label of a footnote or a link must not gain a second definition, or lose its only one while it is in use.
fn keeps_labels(merged: Lines<'_>, sides: [Lines<'_>; 2]) -> bool {
    let (merged, sides) = (labels(merged), sides.map(labels));
    merged.iter().all(|(label, &definitions)| {
        let before: Vec<usize> = sides
            .iter()
            .filter_map(|it| it.get(label).copied())
            .collect();
        match definitions {
            0 => before.is_empty() || before.contains(&0),
            1 => true,
            _ => before.iter().any(|&it| it >= definitions),
        }
    })
}

/// Counts the definitions of each text that occurs in square brackets.
fn labels(lines: Lines<'_>) -> BTreeMap<String, usize> {
    let mut labels = BTreeMap::new();
    for line in lines {
        for (index, part) in line.split('[').skip(1).enumerate() {
            if let Some((label, rest)) = part.split_once(']') {
                let defines =
                    index == 0 && line.trim_start().starts_with('[') && rest.starts_with(':');
                *labels.entry(label.to_lowercase()).or_default() += usize::from(defines);
            }
        }
    }
    labels
}
