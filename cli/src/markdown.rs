//! Converts between Markdown files and notes.
//!
//! Front matter becomes the note's `meta` fields and tags, and the rest becomes its `body`. The map `file` records the
//! encoding, the line ending and the original front matter, so an unchanged note renders to the original bytes.

mod encoding;
mod front_matter;

use anyhow::Result;
use driftwood_crdt::{Doc, Edit, EditError, Item};

use self::front_matter::Metadata;
use crate::note::{self, BODY, META};
use crate::{json, text_edits};

const FILE: &str = "file";
const ENCODING: &str = "encoding";
const NEWLINE: &str = "newline";
const FRONT_MATTER: &str = "frontMatter";

/// The part of a note that a Markdown file holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Markdown {
    encoding: String,
    newline: String,
    /// The original front matter, including its `---` lines. It supplies only the formatting: `metadata` has the
    /// current values.
    front_matter: String,
    metadata: Metadata,
    body: String,
    /// A non-fatal problem found while parsing the file, such as invalid front matter. No content is lost.
    pub(crate) warning: Option<String>,
}

impl Markdown {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        let (encoding, text) = encoding::decode(bytes)?;
        let (newline, body) = encoding::normalize_newlines(&text);
        let mut file = Self {
            encoding: encoding.into(),
            newline: newline.into(),
            body,
            ..Self::default()
        };
        match front_matter::parse(&file.body) {
            Ok((length, metadata)) => {
                file.front_matter = file.body.drain(..length).collect();
                file.metadata = metadata;
            }
            Err(error) => {
                file.warning = Some(format!("the front matter is kept as plain text: {error}"));
            }
        }
        if text.contains('\0') {
            file.warning = Some("the file contains NUL bytes; it may be binary, or UTF-16 without a byte order mark".into());
        }
        Ok(file)
    }

    pub(crate) fn of(doc: &Doc) -> Self {
        let setting = |key| {
            doc.map(FILE)
                .get(key)
                .as_ref()
                .and_then(Item::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        let fields = doc.map(META).entries().into_iter();
        let fields =
            fields.filter_map(|(key, item)| Some((key, json::from_value(item.as_value()?))));
        let mut metadata = Metadata::new(fields.collect());
        metadata.tags = note::tags(doc).into_iter().collect();
        Self {
            encoding: setting(ENCODING),
            newline: setting(NEWLINE),
            front_matter: setting(FRONT_MATTER),
            metadata,
            body: doc.text(BODY).to_string(),
            warning: None,
        }
    }

    pub(crate) fn render(&self) -> Vec<u8> {
        let mut text = front_matter::render(&self.front_matter, &self.metadata);
        if !text.is_empty() && !text.ends_with('\n') && !self.body.is_empty() {
            text.push('\n');
        }
        encoding::encode(
            &self.encoding,
            &encoding::restore_newlines(&self.newline, text + &self.body),
        )
    }

    /// Updates a note to this content, by writing only the differences from `current`, the note's present content.
    pub(crate) fn write(&self, edit: &mut Edit<'_>, current: &Self) -> Result<(), EditError> {
        for (key, new, old) in [
            (ENCODING, &self.encoding, &current.encoding),
            (NEWLINE, &self.newline, &current.newline),
            (FRONT_MATTER, &self.front_matter, &current.front_matter),
        ] {
            if new != old {
                edit.map(FILE).set(key, new.as_str())?;
            }
        }
        for (key, value) in self.metadata.changed_fields(&current.metadata) {
            match value {
                Some(value) => note::set_meta(edit, key, json::to_value(value))?,
                None => drop(edit.map(META).delete(key)?),
            }
        }
        for tag in self.metadata.tags.difference(&current.metadata.tags) {
            note::add_tag(edit, tag)?;
        }
        for tag in current.metadata.tags.difference(&self.metadata.tags) {
            note::remove_tag(edit, tag)?;
        }
        text_edits::write(
            &mut edit.text(BODY),
            &text_edits::replacements(&current.body, &self.body),
        )
    }

    /// Applies the changes from `base` to `edited`. If both sides changed a field, `edited` wins.
    pub(crate) fn merge(&mut self, base: &Self, edited: &Self) {
        for (merged, old, new) in [
            (&mut self.encoding, &base.encoding, &edited.encoding),
            (&mut self.newline, &base.newline, &edited.newline),
            (
                &mut self.front_matter,
                &base.front_matter,
                &edited.front_matter,
            ),
        ] {
            if new != old {
                merged.clone_from(new);
            }
        }
        for (key, value) in edited.metadata.changed_fields(&base.metadata) {
            match value {
                Some(value) => self.metadata.fields.insert(key.to_owned(), value.clone()),
                None => self.metadata.fields.remove(key),
            };
        }
        let (old, new) = (&base.metadata.tags, &edited.metadata.tags);
        self.metadata.tags = &(&self.metadata.tags - &(old - new)) | &(new - old);
        self.body = text_edits::merge(&base.body, &self.body, &edited.body);
    }

    /// Returns whether every front matter line of `earlier` is still present.
    pub(crate) fn keeps_front_matter_of(&self, earlier: &Self) -> bool {
        earlier
            .front_matter
            .lines()
            .all(|line| self.front_matter.lines().any(|kept| kept == line))
    }
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;
    use proptest::prelude::*;

    use super::*;

    fn store(doc: &mut Doc, bytes: &[u8]) -> Result<()> {
        let current = Markdown::of(doc);
        Ok(Markdown::parse(bytes)?.write(&mut doc.edit(1), &current)?)
    }

    #[test]
    fn changing_one_front_matter_field_preserves_other_lines() -> Result<()> {
        let mut doc = Doc::new(ReplicaId::new(1));
        store(
            &mut doc,
            b"---\r\ntitle: Trip\r\n# when\r\nday:   '07'\r\ntags:\r\n- sea\r\n---\r\nBoots\r\n",
        )?;
        note::set_title(&mut doc.edit(2), "Skye: day 1")?;
        note::add_tag(&mut doc.edit(2), "hills")?;
        assert_eq!(
            String::from_utf8(Markdown::of(&doc).render())?,
            "---\r\ntitle: \"Skye: day 1\"\r\n# when\r\nday:   '07'\r\ntags:\r\n  - hills\r\n  - sea\r\n---\r\nBoots\r\n"
        );
        Ok(())
    }

    const FILE_PATTERN: &str = "\u{feff}?(---\r?\n)?((title|tags|a|- |#)(: )?(1.0|é|~|''|\\[b, 2\\]|\\[)?\r?\n){0,3}(---)?[a🌊\r\n]{0,6}";

    proptest! {
        #[test]
        fn file_stored_in_a_note_renders_to_the_same_bytes(versions in prop::collection::vec((FILE_PATTERN, any::<bool>()), 2)) {
            let mut doc = Doc::new(ReplicaId::new(1));
            for (text, is_utf16) in versions {
                let bytes = if is_utf16 { encoding::encode("utf-16be-bom", &text) } else { text.into_bytes() };
                store(&mut doc, &bytes).expect("valid text");
                prop_assert_eq!(Markdown::of(&doc).render(), bytes);
            }
        }

        #[test]
        fn any_string_round_trips_as_a_front_matter_value(file in FILE_PATTERN, text in "[-a1:#'\" \n\r\u{85}\\[*.]{1,6}") {
            let mut note = Markdown::parse(file.as_bytes()).expect("valid text");
            note.metadata.fields.insert(text.clone(), text.clone().into());
            note.metadata.tags.insert(text);
            prop_assert_eq!(Markdown::parse(&note.render()).expect("valid text").metadata, note.metadata);
        }
    }
}
