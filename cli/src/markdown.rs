//! Converts between Markdown files and notes.
//!
//! Front matter becomes the note's `meta` fields and tags, and the rest becomes its `body`. The map `file` records the
//! encoding, the line ending and the layout of the front matter, so an unchanged note renders to the original bytes.

pub(crate) mod encoding;
mod front_matter;
mod merge;

use anyhow::Result;
use driftwood_crdt::{Doc, Edit, EditError, Item};
use driftwood_net::json;

use self::front_matter::Metadata;
pub(crate) use self::merge::{has_same_text, merge, plain_text};
use crate::diff::has_words;
use crate::note::{self, BODY, FILE, META};
use crate::text_edits;

const ENCODING: &str = "encoding";
const NEWLINE: &str = "newline";
const FRONT_MATTER: &str = "frontMatter";
/// With more fields, a note without text is taken for a record that its user has filled in.
const TEMPLATE_FIELDS_MAX: usize = 3;

/// The part of a note that a Markdown file holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Markdown {
    encoding: String,
    newline: String,
    /// A file's front matter, including its `---` lines, or a note's layout of it. It supplies only the formatting: `metadata`
    /// has the current values.
    front_matter: String,
    /// Front matter that other devices wrote concurrently with `front_matter`. It supplies the formatting of their values.
    concurrent_front_matter: Vec<String>,
    metadata: Metadata,
    body: String,
    /// A non-fatal problem in converting the file or note, such as invalid front matter. No content is lost.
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
        let (block, body) = (setting(FRONT_MATTER), doc.text(BODY).to_string());
        let mut warning = None;
        if block.is_empty() && front_matter::starts_block(&body) && metadata != Metadata::default()
        {
            metadata = Metadata::default();
            warning = Some("the note's fields and tags are not in the file, because its text starts with other front matter".into());
        }
        let siblings = doc.map(FILE).conflicts(FRONT_MATTER).into_iter();
        let siblings = siblings.filter_map(|it| Some(it.value.as_str()?.to_owned()));
        Self {
            encoding: setting(ENCODING),
            newline: setting(NEWLINE),
            concurrent_front_matter: siblings.filter(|it| *it != block).collect(),
            front_matter: block,
            metadata,
            body,
            warning,
        }
    }

    fn current_front_matter(&self) -> String {
        front_matter::render(
            &self.front_matter,
            &self.concurrent_front_matter,
            &self.metadata,
        )
    }

    /// Returns the front matter as a note stores it.
    fn layout(&self) -> String {
        front_matter::layout(&self.current_front_matter())
    }

    /// Returns whether a note was created from a file or has been saved from one.
    pub(crate) fn is_from_file(doc: &Doc) -> bool {
        doc.map(FILE).has(ENCODING)
    }

    /// Returns the same content in UTF-8, and without uniform CRLF or CR line endings.
    pub(crate) fn normalized(&self) -> Self {
        Self {
            encoding: encoding::UTF_8.into(),
            newline: String::new(),
            ..self.clone()
        }
    }

    pub(crate) fn is_normalized(&self) -> bool {
        self.encoding == encoding::UTF_8 && self.newline.is_empty()
    }

    /// Returns bytes that are equal for two files only if their notes start with the same changes.
    pub(crate) fn seed_key(&self) -> Vec<u8> {
        let (mut key, layout) = (self.normalized().render(), self.layout());
        // Releases before 0.1.4 store the front matter itself, and use the bytes of the file as the key.
        if layout != self.front_matter {
            key.extend(layout.bytes());
        }
        key
    }

    /// Returns whether the file has no more than a template gives it: headings, empty lists and a few fields.
    pub(crate) fn is_blank(&self) -> bool {
        let is_heading =
            |line: &str| line.starts_with('#') && line.trim_start_matches('#').starts_with(' ');
        self.metadata.fields.len() <= TEMPLATE_FIELDS_MAX
            && (self.body.lines()).all(|it| is_heading(it) || !has_words(it))
    }

    /// Returns whether the stored layout may repeat values that the note no longer has.
    pub(crate) fn has_stale_front_matter(&self) -> bool {
        !self.concurrent_front_matter.is_empty()
            || (!self.front_matter.is_empty() && self.layout() != self.front_matter)
    }

    /// Erases stale front matter, also from the note's history, and stores the current one. The note renders as before.
    pub(crate) fn erase_stale_front_matter(doc: &mut Doc, now_ms: u64) -> Result<(), EditError> {
        let file = Self::of(doc);
        if file.has_stale_front_matter() {
            let mut edit = doc.edit(now_ms);
            edit.map(FILE).erase(FRONT_MATTER)?;
            edit.map(FILE).set(FRONT_MATTER, file.layout().as_str())?;
        }
        Ok(())
    }

    pub(crate) fn render(&self) -> Vec<u8> {
        let text = front_matter::prepend(self.current_front_matter(), &self.body);
        encoding::encode(
            &self.encoding,
            &encoding::restore_newlines(&self.newline, text),
        )
    }

    /// Updates a note to this content, by writing only the differences from `current`, the note's present content.
    pub(crate) fn write(&self, edit: &mut Edit<'_>, current: &Self) -> Result<(), EditError> {
        for (key, new, old) in [
            (ENCODING, &self.encoding, &current.encoding),
            (NEWLINE, &self.newline, &current.newline),
            (FRONT_MATTER, &self.layout(), &current.front_matter),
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
            &text_edits::replacements_by_line(&current.body, &self.body),
        )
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
            "---\r\ntitle: \"Skye: day 1\"\r\n# when\r\nday:   '07'\r\ntags:\r\n- sea\r\n- hills\r\n---\r\nBoots\r\n"
        );
        Ok(())
    }

    #[test]
    fn changing_a_field_keeps_its_comment_and_the_layout_of_a_list() -> Result<()> {
        let mut doc = Doc::new(ReplicaId::new(1));
        store(
            &mut doc,
            b"---\ntitle: Trip  # draft\n\ntags: [sea, 007] # two\n---\n",
        )?;
        note::set_title(&mut doc.edit(2), "Skye")?;
        note::add_tag(&mut doc.edit(2), "hills")?;
        assert_eq!(
            String::from_utf8(Markdown::of(&doc).render())?,
            "---\ntitle: Skye  # draft\n\ntags: [sea, 007, hills] # two\n---\n"
        );
        Ok(())
    }

    #[test]
    fn stored_layout_has_no_values() -> Result<()> {
        let text = "---\n# hall\ntitle: 4471\na:   'tulip''s'  # old\nb: \"tulip\\n\"\nc: /tulip\nd: [tulip,4471]\ne:\n- tulip\nf: 4471\n---\n";
        let mut doc = Doc::new(ReplicaId::new(1));
        store(&mut doc, text.as_bytes())?;
        let file = Markdown::of(&doc);
        assert_eq!(String::from_utf8(file.render())?, text);
        assert!(!file.has_stale_front_matter());
        for secret in ["tulip", "4471"] {
            assert!(!file.front_matter.contains(secret), "{}", file.front_matter);
        }
        Ok(())
    }

    #[test]
    fn fields_that_two_replicas_store_concurrently_stay_as_typed() -> Result<()> {
        let [mut here, mut there] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        store(&mut here, b"---\nzip: 1\nv: 1\n---\n")?;
        here.edit(1).commit();
        there.merge(&here.whole())?;
        store(&mut here, b"---\nzip: 01067\nv: 1\n---\n")?;
        store(&mut there, b"---\nzip: 1\nv: 1.10\n---\n")?;
        here.edit(1).commit();
        here.merge(&there.edit(1).commit())?;
        assert_eq!(
            Markdown::of(&here).render(),
            b"---\nzip: 01067\nv: 1.10\n---\n"
        );
        Ok(())
    }

    #[test]
    fn front_matter_that_is_not_valid_yaml_gets_no_second_block() -> Result<()> {
        for text in ["+++\na = 1\n+++\nText\n", "---\na: [\n---\nText\n"] {
            let mut doc = Doc::new(ReplicaId::new(1));
            store(&mut doc, text.as_bytes())?;
            note::add_tag(&mut doc.edit(2), "hills")?;
            let file = Markdown::of(&doc);
            assert_eq!(file.render(), text.as_bytes());
            assert!(file.warning.is_some());
            store(&mut doc, format!("{text}More\n").as_bytes())?;
            assert_eq!(note::tags(&doc), ["hills"]);
        }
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
