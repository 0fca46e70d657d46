//! Gives the three-way merge to edits that have crossed on their way to the relay.
//!
//! A mirror merges into a note that is in sync, but the result reaches the relay later. The CRDT combines it with concurrent edits
//! character by character, which can yield a value that nobody typed.
//!
//! Each edit by a mirror, a *save* or a *repair*, writes a record to a multi-value register. Its concurrent values are the note's
//! [`Head`]s, so the note itself shows that mirrors have crossed, and which texts they had. A [`Resolution`] merges those texts as git
//! merges branches. The log is only one source of them: each mirror also remembers its own, and a digest verifies both.
//!
//! A mirror that lacks a head's text leaves its file alone. If it has to repair the note, it marks that text as missing, and the
//! author then adds it as a conflict copy.
//!
//! An *app* is any other client. It writes no record, so only the log can show that its edit has crossed a mirror's.
//! `docs/internals/mirror.md` explains why, and what happens without the log.

mod history;
mod record;

use std::collections::BTreeSet;

use anyhow::Result;
use driftwood_client::DocumentName;
use driftwood_crdt::{Doc, VersionVector};

use self::history::{Group, History, common};
use self::record::{Head, digest};
use super::state::State;
use crate::batch::Batch;
use crate::markdown::{self, Markdown};
use crate::note::{BODY, META, TAGS};

/// How deep the search for a merge base follows earlier crossings. Beyond that, different texts conflict.
const BASE_DEPTH_MAX: usize = 8;

/// A note's file before and after one of this mirror's edits.
pub(super) struct OwnEdit {
    pub(super) before: Vec<u8>,
    pub(super) after: Vec<u8>,
}

/// What this mirror knows about a note without its log.
#[derive(Default)]
pub(super) struct Memory {
    pub(super) edits: Vec<OwnEdit>,
    /// Whether the latest edit has not been checked since its upload.
    pub(super) is_unconfirmed: bool,
    /// The last synced content of the file.
    pub(super) file: Option<Vec<u8>>,
}

impl Memory {
    fn edit(&self, content: &str) -> Option<&OwnEdit> {
        self.edits.iter().find(|it| digest(&it.after) == content)
    }
}

/// Makes `file` the content of a note that needs no repair.
pub(super) fn save(doc: &mut Doc, file: &Markdown, now_ms: u64) -> Result<()> {
    record::write(doc, file, None, now_ms)
}

/// Returns whether the text with this hash is that of a head, or is marked as missing.
pub(super) fn needs_text(doc: &Doc, hash: &str) -> bool {
    let digest = hash.get(..record::DIGEST_DIGITS).unwrap_or(hash);
    record::is_missing(doc, digest) || Head::all(doc).iter().any(|it| it.content == digest)
}

/// The three-way merge of crossed edits.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Resolution {
    pub(super) content: Vec<u8>,
    /// The texts that need a conflict copy.
    pub(super) rejected: Vec<Vec<u8>>,
    /// The digests of the heads whose text this mirror lacks.
    missing: Vec<String>,
    /// The digests of this mirror's texts that another mirror has marked as missing.
    supplied: Vec<String>,
    /// Whether `content` leaves out edits that could not be told apart. Only a repair may then use it.
    pub(super) is_partial: bool,
    /// Whether this mirror has to repair the note. Any other may lack write access.
    pub(super) is_own: bool,
}

impl Resolution {
    /// Returns `None` if the note's text can be used as it is.
    pub(super) fn of(
        batch: &Batch,
        state: &State,
        document: &DocumentName,
        doc: &Doc,
    ) -> Result<Option<Self>> {
        let is_plain = match &Head::all(doc)[..] {
            [] => true,
            [only] => only.version == *doc.version(),
            _ => false,
        };
        if is_plain && !record::has_missing(doc, &VersionVector::new()) {
            return Ok(None);
        }
        let log = batch.log(document)?;
        Ok(Self::find(doc, History(&log), &state.memory(document)))
    }

    /// Makes `content` the content of the note. The rejected texts must have their copies.
    pub(super) fn store(&self, doc: &mut Doc, now_ms: u64) -> Result<()> {
        for (digests, is_missing) in [(&self.missing, true), (&self.supplied, false)] {
            for digest in digests {
                record::set_missing(doc, digest, is_missing, now_ms)?;
            }
        }
        let file = Markdown::parse(&self.content)?;
        record::write(doc, &file, Some(&self.rejected), now_ms)
    }

    fn find(doc: &Doc, history: History<'_>, memory: &Memory) -> Option<Self> {
        let note = Note::new(doc, history, memory, 0);
        let mut found = note.resolve();
        for edit in &memory.edits {
            let digest = digest(&edit.after);
            if record::is_missing(doc, &digest) {
                found.rejected.push(edit.after.clone());
                found.supplied.push(digest);
            }
        }
        let mut kept: BTreeSet<_> = note
            .heads
            .iter()
            .flat_map(|it| it.kept.clone().unwrap_or_default())
            .collect();
        kept.insert(digest(&found.content));
        found.rejected.retain(|it| kept.insert(digest(it)));

        let is_own = |head: &Head| memory.edit(&head.content).is_some();
        // A single head does not show a crossing, so its author may never learn of one that this log has.
        found.is_own = !found.supplied.is_empty()
            || note.heads.iter().any(is_own)
            || (note.heads.len() == 1 && !memory.edits.is_empty());
        // A correct text needs a repair too, because other mirrors may be unable to verify it.
        let is_announced = !found.is_own || note.heads.len() < 2 || note.has_text_of_heads();
        let is_intact = found.content == note.text
            && found.rejected.is_empty()
            && found.supplied.is_empty()
            && !found.is_partial;
        (!is_intact || !is_announced).then_some(found)
    }

    fn with_content(content: Vec<u8>) -> Self {
        Self {
            content,
            ..Self::default()
        }
    }
}

/// A note at its current version, or at the base of a merge.
struct Note<'a> {
    doc: &'a Doc,
    /// The character-by-character merge.
    text: Vec<u8>,
    heads: Vec<Head>,
    history: History<'a>,
    memory: &'a Memory,
    depth: usize,
}

impl<'a> Note<'a> {
    fn new(doc: &'a Doc, history: History<'a>, memory: &'a Memory, depth: usize) -> Self {
        Self {
            doc,
            text: Markdown::of(doc).render(),
            heads: Head::all(doc),
            history,
            memory,
            depth,
        }
    }

    fn has_text_of_heads(&self) -> bool {
        let digest = digest(&self.text);
        self.heads.iter().all(|it| it.content == digest)
    }

    fn resolve(&self) -> Resolution {
        let as_is = || Resolution::with_content(self.text.clone());
        match &self.heads[..] {
            [] => as_is(),
            [head] => {
                let has_crossed = self.history.has_crossed(head.dot, &head.version);
                let merged = has_crossed.then(|| self.merge_all());
                let is_hidden = || {
                    self.memory.is_unconfirmed
                        && self.history.first_with(head.dot).as_ref() != Some(&head.version)
                };
                match (merged, self.memory.edit(&head.content)) {
                    (Some(merged), _) if !merged.is_partial => merged,
                    (_, Some(own))
                        if (has_crossed || is_hidden()) && self.without(own).is_none() =>
                    {
                        Resolution {
                            rejected: vec![self.text.clone()],
                            is_partial: true,
                            ..Resolution::with_content(own.after.clone())
                        }
                    }
                    _ => as_is(),
                }
            }
            _ if self.has_text_of_heads() && self.covers(&self.version_of_heads()) => as_is(),
            [a, b] if self.is_merge_of(a, b) || self.is_merge_of(b, a) => as_is(),
            _ => self.merge_all(),
        }
    }

    fn covers(&self, version: &VersionVector) -> bool {
        version.includes(self.doc.version())
    }

    fn version_of_heads(&self) -> VersionVector {
        let mut version = VersionVector::new();
        self.heads.iter().for_each(|it| version.merge(&it.version));
        version
    }

    /// Returns a text whose three-way merge with this mirror's edit is the note's text. There is none if another edit overlaps it.
    fn without(&self, own: &OwnEdit) -> Option<Vec<u8>> {
        let rest = markdown::merge(&own.after, &own.before, &self.text)?;
        (self.merge(&own.before, &own.after, &rest)? == self.text).then_some(rest)
    }

    /// Returns whether the CRDT has combined this mirror's save and another head as the three-way merge would. This needs no log.
    fn is_merge_of(&self, own: &Head, other: &Head) -> bool {
        // The text before a repair is no merge base, and a repair that lacked a text has not deleted its changes.
        if own.kept.is_some() || record::has_missing(self.doc, &own.version) {
            return false;
        }
        let rest = self
            .memory
            .edit(&own.content)
            .and_then(|it| self.without(it));
        self.covers(&self.version_of_heads()) && rest.is_some_and(|it| digest(&it) == other.content)
    }

    /// Lines that both sides added in one place stay in the order that the CRDT gave them.
    fn merge(&self, base: &[u8], first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
        let merged = markdown::merge(base, first, second).filter(|it| *it == self.text);
        merged.or_else(|| markdown::merge(base, second, first))
    }

    /// Merges the heads, and then the edits by apps that no head has seen.
    fn merge_all(&self) -> Resolution {
        let (mut found, mut content) = (Resolution::default(), None::<Vec<u8>>);
        let (mut merged, mut covered) = (VersionVector::new(), self.version_of_heads());
        for head in &self.heads {
            let Some((version, text)) = self.text_of(head) else {
                found.missing.push(head.content.clone());
                continue;
            };
            let content = content.get_or_insert_with(|| text.clone());
            if *content != text {
                let base = self.base_at(&common(&merged, &version));
                match base.and_then(|base| self.merge(&base, content, &text)) {
                    Some(both) => *content = both,
                    None => found.rejected.push(text),
                }
            }
            merged.merge(&version);
            covered.merge(&version);
        }
        let content = content.or_else(|| self.memory.file.clone());
        found.content = content.unwrap_or_else(|| self.text.clone());
        if !self.covers(&covered) && self.add_apps(&mut found, &covered).is_none() {
            let changes = self.doc.changes_since(&covered).containers;
            let mut paths = changes.iter().map(|it| it.0.to_string());
            if paths.any(|it| [BODY, META, TAGS].contains(&&*it)) {
                found.rejected.push(self.text.clone());
            }
            found.is_partial = true;
        }
        found.is_partial |= !found.missing.is_empty();
        found
    }

    /// Returns a text that includes a head and no other, with its version.
    fn text_of(&self, head: &Head) -> Option<(VersionVector, Vec<u8>)> {
        let is_right = |text: &Vec<u8>| digest(text) == head.content;
        let mut twins = self.heads.iter().filter(|it| it.content == head.content);
        let text = (self.memory.edit(&head.content).map(|it| it.after.clone()))
            .or_else(|| Some(self.text.clone()).filter(is_right))
            .or_else(|| twins.find_map(|it| self.history.text_at(&it.version).filter(is_right)));
        if let Some(text) = text {
            return Some((head.version.clone(), text));
        }
        // A checkpoint has combined the head with later edits by apps.
        let version = self.history.first_with(head.dot)?;
        let doc = self.history.doc_at(&version)?;
        matches!(&Head::all(&doc)[..], [only] if only.dot == head.dot && only.version != version)
            .then(|| (version, Markdown::of(&doc).render()))
    }

    fn base_at(&self, version: &VersionVector) -> Option<Vec<u8>> {
        // A repair that lacked a text has not deleted its changes, although it would seem so against a base that has them.
        let is_usable = self.depth < BASE_DEPTH_MAX && !record::has_missing(self.doc, version);
        let doc = is_usable.then(|| self.history.doc_at(version))??;
        let log = self.history.0.iter().filter(|it| version.includes(it.to()));
        let (log, memory): (Vec<_>, _) = (log.cloned().collect(), Memory::default());
        let base = Note::new(&doc, History(&log), &memory, self.depth + 1).resolve();
        (!base.is_partial).then_some(base.content)
    }

    /// Returns `None` if the log cannot tell these edits from others.
    fn add_apps(&self, found: &mut Resolution, covered: &VersionVector) -> Option<()> {
        let groups = self.history.groups(covered)?;
        groups
            .iter()
            .try_for_each(|it| self.add_group(found, it, covered))
    }

    /// Merges edits by apps, which win a conflict.
    fn add_group(
        &self,
        found: &mut Resolution,
        group: &Group,
        covered: &VersionVector,
    ) -> Option<()> {
        let history = self.history;
        let change_to = |after: &VersionVector| {
            let before = history.before(group, after);
            // A combined delta may also have edits that the heads include.
            (before.includes(&common(after, covered)))
                .then(|| history.text_at(&before).zip(history.text_at(after)))?
        };
        // Edits by apps that cross only each other stay as the CRDT has merged them.
        if let Some((_, after)) = change_to(&group.with_peers).filter(|it| it.0 == found.content) {
            found.content = after;
            return Some(());
        }
        let (base, theirs) = change_to(&group.after)?;
        match self.merge(&base, &theirs, &found.content) {
            Some(merged) => found.content = merged,
            None => (found.rejected).push(std::mem::replace(&mut found.content, theirs)),
        }
        Some(())
    }
}

#[cfg(test)]
mod tests;
