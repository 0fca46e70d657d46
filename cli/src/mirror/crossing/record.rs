//! What mirrors tell each other about their edits. It is stored in the note, so it survives any combination of deltas.

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine as _};
use driftwood_crdt::{Doc, Dot, VersionVector};
use serde::{Deserialize, Serialize};

use crate::markdown::Markdown;
use crate::mirror::hash;
use crate::note::{self, FILE, MISSING, SAVE};

const FORMAT: u32 = 2;
pub(super) const DIGEST_DIGITS: usize = 16;

/// The value of [`SAVE`], as JSON.
#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    /// The note's version after the edit and before this record, in Base64.
    version: String,
    content: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kept: Option<Vec<String>>,
}

/// A save or a repair that no later one has seen.
pub(super) struct Head {
    pub(super) dot: Dot,
    /// The version that its author had afterwards.
    pub(super) version: VersionVector,
    /// The [`digest`] of the note's file at that version.
    pub(super) content: String,
    /// The digests of the texts that a repair has kept as conflict copies, or `None` for a save.
    pub(super) kept: Option<Vec<String>>,
}

impl Head {
    /// Returns a note's heads, starting with the one that wins a conflict: the one with the most changes.
    pub(super) fn all(doc: &Doc) -> Vec<Self> {
        let values = doc.map(FILE).conflicts(SAVE).into_iter();
        let mut heads: Vec<_> = values
            .filter_map(|it| Self::parse(it.dot, it.value.as_str()?))
            .collect();
        heads.sort_by_key(|it| std::cmp::Reverse(it.version.ahead_of(&VersionVector::new())));
        heads
    }

    fn parse(dot: Dot, json: &str) -> Option<Self> {
        let record: Record = serde_json::from_str(json).ok()?;
        let mut version = VersionVector::decode(&BASE64.decode(record.version).ok()?).ok()?;
        // Restoring an old version of the note repeats its record, which then describes another edit.
        if record.format != FORMAT || version.get(dot.replica) + 1 != dot.seq {
            return None;
        }
        version.advance(dot.replica, dot.seq);
        Some(Self {
            dot,
            version,
            content: record.content,
            kept: record.kept,
        })
    }
}

pub(super) fn digest(bytes: &[u8]) -> String {
    hash(bytes)[..DIGEST_DIGITS].to_owned()
}

/// Makes `file` the content of a note, and this edit its only head. The `kept` texts must have their conflict copies.
pub(super) fn write(
    doc: &mut Doc,
    file: &Markdown,
    kept: Option<&[Vec<u8>]>,
    now_ms: u64,
) -> Result<()> {
    let current = Markdown::of(doc);
    file.write(&mut doc.edit(now_ms), &current)?;
    let record = serde_json::to_string(&Record {
        format: FORMAT,
        version: BASE64.encode(doc.version().encode()),
        content: digest(&file.render()),
        kept: kept.map(|it| it.iter().map(|it| digest(it)).collect()),
    })?;
    doc.edit(now_ms).map(FILE).set(SAVE, record.as_str())?;
    Ok(())
}

/// Returns whether a repair has left out the text with this digest, and asks its author for a conflict copy.
pub(super) fn is_missing(doc: &Doc, digest: &str) -> bool {
    doc.map(FILE).has(&format!("{MISSING}{digest}"))
}

/// Returns whether a repair outside `version` has marked a text as missing.
pub(super) fn has_missing(doc: &Doc, version: &VersionVector) -> bool {
    let keys = doc.map(FILE).keys();
    let keys = keys.iter().filter(|it| it.starts_with(MISSING));
    let mut marks = keys.flat_map(|it| doc.map(FILE).conflicts(it));
    marks.any(|it| !version.contains(it.dot))
}

pub(super) fn set_missing(
    doc: &mut Doc,
    digest: &str,
    is_missing: bool,
    now_ms: u64,
) -> Result<()> {
    let (mut edit, key) = (doc.edit(now_ms), format!("{MISSING}{digest}"));
    if is_missing {
        // `has_missing` needs a new dot from each repair.
        note::rewrite(&mut edit, FILE, &key, true)?;
    } else {
        edit.map(FILE).delete(&key)?;
    }
    Ok(())
}
