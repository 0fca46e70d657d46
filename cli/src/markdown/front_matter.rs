//! Parses YAML front matter, and updates single keys without reformatting the others.

mod block;
mod merge;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::Value as Json;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::{ScanError, Yaml, YamlLoader};

use self::block::{Block, Item, List, field, split_comment};
pub(super) use self::merge::merge;

const TITLE: &str = "title";
const TAGS: &str = "tags";
/// Stands for a value in a [`layout`].
const PLACEHOLDER: &str = "VALUE";

// These bounds keep every field within a document's limits.
const BYTES_MAX: usize = 128 << 10;
const KEY_BYTES_MAX: usize = 1 << 10;
const DEPTH_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Metadata {
    pub(super) fields: BTreeMap<String, Json>,
    pub(super) tags: BTreeSet<String>,
}

impl Metadata {
    /// Builds the metadata from front matter fields. `tags` may be a list, or a string separated by commas or spaces. The title
    /// is converted to a string, and dropped if it is empty.
    pub(super) fn new(mut fields: BTreeMap<String, Json>) -> Self {
        if let Some(title) = fields
            .remove(TITLE)
            .as_ref()
            .and_then(scalar_text)
            .filter(|it| !it.is_empty())
        {
            fields.insert(TITLE.into(), title.into());
        }
        let tags = match fields.remove(TAGS).unwrap_or_default() {
            Json::Array(tags) => tags.iter().filter_map(scalar_text).collect(),
            other => {
                let text = scalar_text(&other).unwrap_or_default();
                let tags = text.split(if text.contains(',') { ',' } else { ' ' });
                tags.map(|tag| tag.trim().to_owned())
                    .filter(|tag| !tag.is_empty())
                    .collect()
            }
        };
        Self { fields, tags }
    }

    /// Returns the fields that differ from `old`, with `None` for a removed field.
    pub(super) fn changed_fields<'a>(
        &'a self,
        old: &'a Self,
    ) -> BTreeMap<&'a str, Option<&'a Json>> {
        let keys = self.fields.keys().chain(old.fields.keys());
        keys.filter(|key| self.fields.get(*key) != old.fields.get(*key))
            .map(|key| (key.as_str(), self.fields.get(key)))
            .collect()
    }
}

fn scalar_text(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text.clone()),
        Json::Number(_) | Json::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Returns whether a text starts like YAML, TOML or JSON front matter, valid or not.
pub(super) fn starts_block(text: &str) -> bool {
    let first = text.lines().next().unwrap_or_default();
    matches!(first.trim_end(), "---" | "+++" | ";;;" | "{")
}

/// Puts front matter, which may be empty or lack its final line break, in front of a body.
pub(super) fn prepend(mut block: String, body: &str) -> String {
    if !block.is_empty() && !block.ends_with('\n') && !body.is_empty() {
        block.push('\n');
    }
    block + body
}

/// Parses the front matter at the start of a text. Also returns its length in bytes, or 0 if the text has no front matter.
pub(super) fn parse(text: &str) -> Result<(usize, Metadata)> {
    let mut lines = text.split_inclusive('\n');
    let Some(opening) = lines.next().filter(|line| line.trim_end() == "---") else {
        return Ok((0, Metadata::default()));
    };
    let mut end = opening.len();
    for line in lines {
        if matches!(line.trim_end(), "---" | "...") {
            return Ok((
                end + line.len(),
                Metadata::new(parse_yaml(&text[opening.len()..end])?),
            ));
        }
        end += line.len();
    }
    bail!("it has no closing `---` line")
}

fn parse_yaml(yaml: &str) -> Result<BTreeMap<String, Json>> {
    ensure!(yaml.len() <= BYTES_MAX, "it exceeds {BYTES_MAX} bytes");
    // The opening `---` is line 1 of the file.
    let invalid = |error: ScanError| {
        anyhow!(
            "invalid YAML at line {}: {}",
            error.marker().line() + 1,
            error.info()
        )
    };
    // The YAML loader recurses and expands aliases, so check the nesting depth and look for aliases before loading.
    let (mut parser, mut depth) = (Parser::new_from_str(yaml), 0);
    loop {
        match parser.next_token().map_err(invalid)?.0 {
            Event::StreamEnd => break,
            Event::Alias(_) => bail!("YAML aliases are not supported"),
            Event::MappingStart(..) | Event::SequenceStart(..) => depth += 1,
            Event::MappingEnd | Event::SequenceEnd => depth -= 1,
            _ => {}
        }
        ensure!(
            depth <= DEPTH_MAX,
            "it is nested more than {DEPTH_MAX} levels deep"
        );
    }
    match YamlLoader::load_from_str(yaml).map_err(invalid)?.as_slice() {
        [] => Ok(BTreeMap::new()),
        [Yaml::Hash(fields)] => fields
            .iter()
            .map(|(key, value)| to_field(key, value))
            .collect(),
        _ => bail!("it does not consist of `key: value` lines"),
    }
}

fn to_field(key: &Yaml, value: &Yaml) -> Result<(String, Json)> {
    let key = scalar_text(&to_json(key)?)
        .context("a key is not text; quote values that start with `{`")?;
    ensure!(
        key.len() <= KEY_BYTES_MAX,
        "a key exceeds {KEY_BYTES_MAX} bytes"
    );
    match value {
        // Keep a title such as `1.10` as a string, although YAML reads it as a number.
        Yaml::Real(text) if key == TITLE => Ok((key, text.as_str().into())),
        _ => Ok((key, to_json(value)?)),
    }
}

fn to_json(yaml: &Yaml) -> Result<Json> {
    Ok(match yaml {
        Yaml::String(text) => text.as_str().into(),
        Yaml::Integer(number) => (*number).into(),
        Yaml::Real(text) => yaml
            .as_f64()
            .filter(|it| it.is_finite())
            .map_or_else(|| text.as_str().into(), Json::from),
        Yaml::Boolean(value) => (*value).into(),
        Yaml::Array(items) => items.iter().map(to_json).collect::<Result<_>>()?,
        Yaml::Hash(fields) => fields
            .iter()
            .map(|(key, value)| to_field(key, value))
            .collect::<Result<_>>()?,
        Yaml::Null | Yaml::Alias(_) | Yaml::BadValue => Json::Null,
    })
}

/// Renders `metadata` as front matter, reusing the lines of `original` for all unchanged keys. A changed key reuses the lines of
/// one of the `concurrent` blocks, if that has the same value.
pub(super) fn render(original: &str, concurrent: &[String], metadata: &Metadata) -> String {
    let parse_block = |block: &str| {
        parse(block)
            .ok()
            .filter(|(length, _)| *length == block.len())
            .map(|(_, it)| it)
    };
    let updated = match parse_block(original) {
        Some(old) if old == *metadata => return original.to_owned(),
        old => old.map(|old| update(original, concurrent, &old, metadata)),
    };
    // Some layouts, such as one `{...}` mapping, cannot be updated line by line.
    updated
        .filter(|block| parse_block(block).as_ref() == Some(metadata))
        .unwrap_or_else(|| update("", &[], &Metadata::default(), metadata))
}

/// Replaces the values in front matter with placeholders, so that erasing a field leaves no copy of it. [`render`] restores them.
///
/// An entry stays as it is if its text does not follow from its value, like `zip: 01067`. So do tags, whose set has no order.
pub(super) fn layout(text: &str) -> String {
    let restores = |layout: &str, text: &str| {
        parse(text).is_ok_and(|(_, metadata)| render(layout, &[], &metadata) == text)
    };
    let mut block = Block::of(text);
    for entry in &mut block.entries {
        let blank = match field(&entry.text) {
            Some((key, _)) if key == TAGS => None,
            Some((key, Json::Array(_))) => {
                let items = [PLACEHOLDER.to_owned(), format!("{PLACEHOLDER}S")];
                update_entry(&entry.text, &key, &items.into_iter().collect())
            }
            Some(_) => split_scalar(&entry.text).map(|(head, value, tail)| {
                let quote = value.get(..1).filter(|it| ["'", "\""].contains(it));
                format!("{head}{0}{PLACEHOLDER}{0}{tail}", quote.unwrap_or_default())
            }),
            None => None,
        };
        let alone = |entry: &str| format!("---\n{entry}---\n");
        if let Some(blank) = blank.filter(|it| restores(&alone(it), &alone(&entry.text))) {
            entry.text = blank;
        }
    }
    let layout = format!("{}{}{}", block.opening, block.content(), block.closing);
    if restores(&layout, text) {
        layout
    } else {
        text.to_owned()
    }
}

/// Splits an entry before and after its value.
fn split_scalar(text: &str) -> Option<(&str, &str, &str)> {
    let (content, tail) = split_comment(text);
    let value = content[content.find(": ")? + 1..].trim_start();
    Some((&content[..content.len() - value.len()], value, tail))
}

/// Puts a scalar in the place of an entry's placeholder, with the same spaces and quotes.
fn fill_placeholder(text: &str, value: &Json) -> Option<String> {
    let ((head, placeholder, tail), plain) = (split_scalar(text)?, scalar_text(value)?);
    let value = match placeholder.split_once(PLACEHOLDER)? {
        ("", "") => plain,
        ("'", "'") => format!("'{}'", plain.replace('\'', "''")),
        ("\"", "\"") => value.to_string(),
        _ => return None,
    };
    (!value.contains(['\n', '\r'])).then(|| format!("{head}{value}{tail}"))
}

fn update(original: &str, concurrent: &[String], old: &Metadata, new: &Metadata) -> String {
    let tags = new.tags.iter().cloned().collect::<Json>();
    let mut changes = new.changed_fields(old);
    if new.tags != old.tags {
        changes.insert(TAGS, (!new.tags.is_empty()).then_some(&tags));
    }
    let concurrent: Vec<_> = concurrent.iter().map(|it| Block::of(it)).collect();
    let (mut block, mut appended) = (Block::of(original), String::new());
    for (key, value) in changes.remove_entry(TITLE).into_iter().chain(changes) {
        let previous = block.get(key);
        let text = value.map_or_else(String::new, |value| {
            let wanted = Metadata::new(BTreeMap::from([(key.to_owned(), value.clone())]));
            let typed = concurrent
                .iter()
                .filter_map(|it| it.get(key).map(str::to_owned));
            typed
                .chain(previous.and_then(|it| fill_placeholder(it, value)))
                .chain(previous.and_then(|it| update_entry(it, key, value)))
                .find(|text| field(text).is_some_and(|it| Metadata::new([it].into()) == wanted))
                .unwrap_or_else(|| format_entry(key, value))
        });
        if previous.is_some() {
            block.replace(key, &text);
        } else {
            appended += &text;
        }
    }
    format!(
        "{}{}{appended}{}",
        block.opening,
        block.content(),
        block.closing
    )
}

/// Changes an entry's value, and keeps the layout of a list or the comment after a scalar.
fn update_entry(text: &str, key: &str, value: &Json) -> Option<String> {
    let Json::Array(values) = value else {
        let entry = format_entry(key, value);
        return Some(format!("{}{}", entry.trim_end(), split_comment(text).1));
    };
    let items = values.iter().map(|it| {
        Some(Item {
            value: scalar_text(it)?,
            text: format_value(it),
        })
    });
    let items: Vec<Item> = items.collect::<Option<_>>()?;
    Some(List::of(text)?.edited(|value| items.iter().any(|it| it.value == value), &items))
}

fn format_entry(key: &str, value: &Json) -> String {
    let key = format_value(&key.into());
    match value {
        Json::Array(items) if !items.is_empty() => {
            format!(
                "{key}:\n  - {}\n",
                items
                    .iter()
                    .map(format_value)
                    .collect::<Vec<_>>()
                    .join("\n  - ")
            )
        }
        value => format!("{key}: {}\n", format_value(value)),
    }
}

/// Writes a string without quotes if it reads back unchanged. Anything else is written as JSON, which is valid YAML.
fn format_value(value: &Json) -> String {
    let is_plain = |text: &&str| {
        text.starts_with(char::is_alphanumeric)
            && !text.contains(char::is_control)
            && parse_yaml(&format!("key: {text}"))
                .is_ok_and(|fields| fields.get("key") == Some(value))
    };
    value
        .as_str()
        .filter(is_plain)
        .map_or_else(|| value.to_string(), str::to_owned)
}
