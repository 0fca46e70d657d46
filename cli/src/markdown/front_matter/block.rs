//! Splits front matter into its top-level entries, and edits the text of a list without reformatting it.

use serde_json::Value as Json;

use super::{TAGS, parse_yaml, scalar_text};

/// A top-level key with all its lines, or a comment or blank line between two keys.
pub(super) struct Entry {
    pub(super) key: Option<String>,
    pub(super) text: String,
}

/// Front matter, as typed.
pub(super) struct Block<'a> {
    pub(super) opening: &'a str,
    pub(super) entries: Vec<Entry>,
    pub(super) closing: &'a str,
}

impl<'a> Block<'a> {
    /// Splits valid front matter. An empty text gives a block without entries.
    pub(super) fn of(text: &'a str) -> Self {
        let lines = text.split_inclusive('\n').collect::<Vec<_>>();
        let [opening, lines @ .., closing] = lines.as_slice() else {
            return Self::of("---\n---\n");
        };
        let mut texts: Vec<String> = Vec::new();
        // Comments and blank lines belong to an entry only if more of its lines follow them.
        let mut undecided: Vec<String> = Vec::new();
        for &line in lines {
            if line.trim().is_empty() || line.starts_with('#') {
                undecided.push(line.to_owned());
            } else if let Some(last) = texts
                .last_mut()
                .filter(|_| line.starts_with([' ', '\t', '-', ']', '}']))
            {
                last.extend(undecided.drain(..));
                last.push_str(line);
            } else {
                texts.append(&mut undecided);
                texts.push(line.to_owned());
            }
        }
        let entries = texts.into_iter().chain(undecided).map(|text| Entry {
            key: field(&text).map(|(key, _)| key),
            text,
        });
        Self {
            opening,
            entries: entries.collect(),
            closing,
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        let entry = self
            .entries
            .iter()
            .find(|it| it.key.as_deref() == Some(key));
        entry.map(|it| it.text.as_str())
    }

    /// Replaces the text of a key, if the block has that key.
    pub(super) fn replace(&mut self, key: &str, text: &str) {
        for entry in self
            .entries
            .iter_mut()
            .filter(|it| it.key.as_deref() == Some(key))
        {
            text.clone_into(&mut entry.text);
        }
    }

    /// Returns the text between the opening and the closing line.
    pub(super) fn content(&self) -> String {
        self.entries.iter().map(|it| it.text.as_str()).collect()
    }
}

/// Parses the text of an entry.
pub(super) fn field(text: &str) -> Option<(String, Json)> {
    parse_yaml(text).ok()?.into_iter().next()
}

/// Splits an entry before the comment at the end of its last line, or else before its final line break.
pub(super) fn split_comment(text: &str) -> (&str, &str) {
    let (content, parsed) = (text.trim_end(), field(text));
    let last_line = content.rfind('\n').unwrap_or(0);
    let comment = content
        .match_indices(" #")
        .map(|(at, _)| at)
        .find(|&at| at > last_line && field(&text[..at]) == parsed);
    text.split_at(comment.map_or(content.len(), |at| text[..at].trim_end().len()))
}

/// An item of a list.
#[derive(Clone)]
pub(super) struct Item {
    /// The value, which identifies the item whatever its quotes.
    pub(super) value: String,
    /// The item as typed.
    pub(super) text: String,
}

/// An entry whose value is a list of scalars.
pub(super) struct List<'a> {
    pub(super) items: Vec<Item>,
    layout: Layout<'a>,
}

enum Layout<'a> {
    /// One `- item` per line. `item_lines` has the index of each item's line.
    Lines {
        lines: Vec<&'a str>,
        item_lines: Vec<usize>,
    },
    /// `[a, b]`, or tags that are separated by commas or spaces.
    Inline {
        head: &'a str,
        separator: &'a str,
        tail: &'a str,
    },
}

impl<'a> List<'a> {
    pub(super) fn of(text: &'a str) -> Option<Self> {
        let (key, value) = field(text)?;
        let content = split_comment(text).0;
        let after_key = content.find(':')? + 1;
        let start = content.len() - content[after_key..].trim_start().len();
        let inline = |start: usize, end: usize, separator| {
            let layout = Layout::Inline {
                head: &text[..start],
                separator,
                tail: &text[end..],
            };
            (split_items(&text[start..end], separator), layout)
        };
        let (texts, layout) = match &value {
            Json::Array(_) if content[start..].starts_with('[') => {
                let is_tight = content.contains(',') && !content.contains(", ");
                inline(
                    start + 1,
                    content.rfind(']')?,
                    if is_tight { "," } else { ", " },
                )
            }
            Json::Array(_) | Json::Null => {
                let lines: Vec<&str> = text.split_inclusive('\n').collect();
                let items = lines.iter().enumerate().filter_map(|(at, line)| {
                    Some((line.trim().strip_prefix("- ")?.to_owned(), at))
                });
                let (texts, item_lines): (Vec<_>, Vec<_>) = items.unzip();
                (texts, Layout::Lines { lines, item_lines })
            }
            Json::String(tags) if key == TAGS && *tags == content[start..] => {
                let has_spaces_only = tags.contains(' ') && !tags.contains(',');
                inline(
                    start,
                    content.len(),
                    if has_spaces_only { " " } else { ", " },
                )
            }
            _ => return None,
        };
        let items = texts.into_iter().map(|text| {
            Some(Item {
                value: item_value(&text)?,
                text,
            })
        });
        let items: Vec<Item> = items.collect::<Option<_>>()?;
        let is_complete = value.as_array().is_none_or(|values| {
            let typed = items.iter().map(|it| Some(it.value.clone()));
            values.iter().map(scalar_text).eq(typed)
        });
        is_complete.then_some(Self { items, layout })
    }

    pub(super) fn has(&self, value: &str) -> bool {
        self.items.iter().any(|it| it.value == value)
    }

    /// Returns the entry's text with only the items that `keep` accepts, followed by those of `added` that it lacks.
    pub(super) fn edited(&self, keep: impl Fn(&str) -> bool, added: &[Item]) -> String {
        let added = added.iter().filter(|it| !self.has(&it.value));
        match &self.layout {
            Layout::Inline {
                head,
                separator,
                tail,
            } => {
                let items = self.items.iter().filter(|it| keep(&it.value)).chain(added);
                let items: Vec<&str> = items.map(|it| it.text.as_str()).collect();
                format!("{head}{}{tail}", items.join(separator))
            }
            Layout::Lines { lines, item_lines } => {
                let indent = item_lines
                    .first()
                    .and_then(|&at| lines[at].split('-').next());
                let indent = indent.unwrap_or("  ");
                let mut lines: Vec<String> = lines.iter().map(|&it| it.to_owned()).collect();
                for (item, &at) in self.items.iter().zip(item_lines) {
                    if !keep(&item.value) {
                        lines[at].clear();
                    }
                }
                lines.extend(added.map(|it| format!("{indent}- {}\n", it.text)));
                lines.concat()
            }
        }
    }
}

fn item_value(text: &str) -> Option<String> {
    scalar_text(&field(&format!("item: {text}"))?.1)
}

/// Splits an inline list. A separator within quotes does not end an item.
fn split_items(text: &str, separator: &str) -> Vec<String> {
    let (mut items, mut open) = (Vec::new(), String::new());
    for piece in text.split_inclusive(&separator[..1]) {
        open += piece;
        let item = open.strip_suffix(&separator[..1]).unwrap_or(&open).trim();
        if item.is_empty() || item_value(item).is_some() {
            items.extend((!item.is_empty()).then(|| item.to_owned()));
            open.clear();
        }
    }
    items
}
