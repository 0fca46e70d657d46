//! Gives the three-way merge to edits that have crossed on their way to the relay.
//!
//! A mirror merges into a note that is in sync, but the result reaches the relay later. The CRDT combines it with concurrent edits
//! character by character, which can yield a value that nobody typed. The note's log still has each side: a delta lists the
//! changes that it depends on, so replaying a part of the log restores any author's version and the common base.
//!
//! Each edit by a mirror sets the register [`SAVED_BY`], and stores a [`Record`]. It is either a *save* of a user's file, or a *repair*,
//! which stores a [`Resolution`]. A mirror repairs every crossing that it knows before it saves.
//!
//! A resolution replays what users typed, in an order that does not depend on the order of arrival. Each step is a three-way merge
//! between the versions that its author had before and after the edit, and a conflict keeps the losing version whole. By induction, every
//! result was typed or is the offline merge of typed versions. Repairs are never replayed: one may cover any subset of the edits, and
//! the note's text means nothing after two have crossed.
//!
//! Logs can differ, because a catch-up combines deltas, as after a relay has lost its data. A combined delta counts as one save if its
//! record shows that a mirror had this text. Mirrors agree in the end, since all adopt the same repair once one knows every edit.
//!
//! Edits by other clients that cross only each other stay as the CRDT has merged them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use driftwood_client::DocumentName;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use serde::{Deserialize, Serialize};

use super::files::hash;
use crate::batch::Batch;
use crate::markdown::{self, Markdown};
use crate::note::{FILE, SAVE, SAVED_BY};

/// A change that is stored, but that the relay may not have yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Unconfirmed {
    pub(super) path: String,
    /// The hash of the file that was merged or deleted. It is empty for a repair.
    pub(super) base: String,
    /// `None` if the file was deleted.
    pub(super) edit: Option<Receipt>,
}

/// Identifies a save in its note's log.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The note's encoded version right after the save.
    after: Vec<u8>,
    /// The replica that saved. Format 2 of the state lacks it, and its edits did not set [`SAVED_BY`].
    #[serde(default)]
    replica: Option<u64>,
}

impl Receipt {
    /// Returns whether the note has changed since the save, and the log cannot tell which of those changes crossed it.
    pub(super) fn is_untraceable(&self, doc: &Doc, log: &[Delta]) -> bool {
        let Ok(after) = VersionVector::decode(&self.after) else {
            return true;
        };
        let replica = self.replica.map(ReplicaId::new);
        let save = || replica.and_then(|it| Save::find(log, Dot::new(it, after.get(it))));
        *doc.version() != after && doc.version().includes(&after) && save().is_none()
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Save,
    Repair,
    /// A repair from a log that hides some edits in a combined delta. A mirror that can trace them overrules it.
    Provisional,
    /// Several edits in one delta, of which the last is a mirror's.
    Combined,
    /// A repair whose delta also depends on changes that arrived between the repair and its upload.
    Delayed,
}

/// The value of [`SAVE`], as JSON.
#[derive(Serialize, Deserialize)]
struct Record {
    kind: Kind,
    /// The number of changes that the author's replica had made before the edit.
    start: u64,
    /// The digest of the note's encoded version before the edit.
    before: String,
    /// The digest of the note's file after the edit.
    content: String,
    /// The digests of the versions that a repair has kept as conflict copies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    kept: Vec<String>,
}

impl Record {
    /// Returns the records of the latest edits that are not in the version `known`.
    fn since(doc: &Doc, known: &VersionVector) -> Vec<Self> {
        let values = doc.map(FILE).conflicts(SAVE).into_iter();
        let values = values.filter(|it| !known.contains(it.dot));
        values
            .filter_map(|it| serde_json::from_str(it.value.as_str()?).ok())
            .collect()
    }
}

fn digest(bytes: &[u8]) -> String {
    hash(bytes)[..16].to_owned()
}

/// Makes `file` the content of a note, as a save by the mirror `name`.
pub(super) fn save(doc: &mut Doc, file: &Markdown, name: &str, now_ms: u64) -> Result<Receipt> {
    write(doc, file, Kind::Save, &[], name, now_ms)
}

fn write(
    doc: &mut Doc,
    file: &Markdown,
    kind: Kind,
    kept: &[Vec<u8>],
    name: &str,
    now_ms: u64,
) -> Result<Receipt> {
    let (current, before) = (Markdown::of(doc), digest(&doc.version().encode()));
    let start = doc.version().get(doc.replica());
    file.write(&mut doc.edit(now_ms), &current)?;
    let record = serde_json::to_string(&Record {
        kind,
        start,
        before,
        content: digest(&file.render()),
        kept: kept.iter().map(|it| digest(it)).collect(),
    })?;
    doc.edit(now_ms).map(FILE).set(SAVE, record.as_str())?;
    doc.edit(now_ms).map(FILE).set(SAVED_BY, name)?;
    Ok(Receipt {
        after: doc.version().encode(),
        replica: Some(doc.replica().get()),
    })
}

/// Returns whether the mirror `name` made a save or a repair that no later one has seen.
pub(super) fn is_saved_by(doc: &Doc, name: &str) -> bool {
    let saves = doc.map(FILE).conflicts(SAVED_BY);
    saves.iter().any(|it| it.value.as_str() == Some(name))
}

/// Returns whether the mirror `name` can replace a provisional repair. A mirror that has never saved the note may lack write access.
pub(super) fn can_overrule(
    batch: &Batch,
    document: &DocumentName,
    doc: &Doc,
    name: &str,
) -> Result<bool> {
    if !has_provisional_repair(doc) {
        return Ok(false);
    }
    let mut doc = empty_note();
    for delta in batch.log(document)? {
        doc.merge(&delta)?;
        if is_saved_by(&doc, name) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_provisional_repair(doc: &Doc) -> bool {
    let records = Record::since(doc, &VersionVector::new());
    records.iter().any(|it| it.kind == Kind::Provisional)
}

/// The three-way merge of crossed edits.
#[derive(Debug, PartialEq)]
pub(super) struct Resolution {
    pub(super) content: Vec<u8>,
    /// The versions of the file that conflict with `content`, and that no repair has kept yet.
    pub(super) rejected: Vec<Vec<u8>>,
    is_provisional: bool,
}

impl Resolution {
    /// Returns `None` if no edits have crossed, or if the note already has their three-way merge.
    pub(super) fn of(batch: &Batch, document: &DocumentName, doc: &Doc) -> Result<Option<Self>> {
        Ok(if doc.map(FILE).has(SAVED_BY) {
            Self::from_log(doc, &batch.log(document)?)
        } else {
            None
        })
    }

    /// Makes `content` the content of the note, as a repair by the mirror `name`. The rejected versions must have their copies.
    pub(super) fn store(&self, doc: &mut Doc, name: &str, now_ms: u64) -> Result<Receipt> {
        let kind = if self.is_provisional {
            Kind::Provisional
        } else {
            Kind::Repair
        };
        write(
            doc,
            &Markdown::parse(&self.content)?,
            kind,
            &self.rejected,
            name,
            now_ms,
        )
    }

    fn from_log(doc: &Doc, log: &[Delta]) -> Option<Self> {
        let dots = doc.map(FILE).conflicts(SAVED_BY).into_iter();
        let latest: Vec<_> = dots.filter_map(|it| Save::find(log, it.dot)).collect();
        match &latest[..] {
            [] => return None,
            [only] if only.unaware == only.before && !has_provisional_repair(doc) => return None,
            _ => {}
        }
        let (mut edits, has_hidden_edits) = Save::all(log)?;
        for edit in &mut edits {
            if has_hidden_edits && edit.kind == Kind::Provisional {
                edit.kind = Kind::Repair;
            }
        }
        let edits = unsettled(edits);
        let complete = complete_repair(log, &edits);
        let (content, rejected) = match complete {
            Some(repair) => (render_at(log, &repair.after)?, Vec::new()),
            None => Self::replay(log, &edits)?,
        };
        let is_provisional = has_hidden_edits && complete.is_none();
        (!rejected.is_empty() || content != Markdown::of(doc).render()).then_some(Self {
            content,
            rejected,
            is_provisional,
        })
    }

    /// Returns the content and the rejected versions.
    fn replay(log: &[Delta], edits: &[Save]) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
        let saves = in_replay_order(edits);
        let mut replay = Replay::new(log, version_without(log, edits.iter().map(|it| it.dot)))?;
        let mut groups = Group::all(log, edits, &saves).into_iter().peekable();
        for position in 0..=saves.len() {
            while let Some(group) = groups.next_if(|it| it.position == position) {
                replay.add_group(&group)?;
            }
            if let Some(save) = saves.get(position) {
                replay.add_save(save)?;
            }
        }
        let mut kept: BTreeSet<_> = edits.iter().flat_map(|it| it.kept.clone()).collect();
        kept.insert(digest(&replay.content));
        let rejected = replay.rejected.into_iter().map(|it| it.version);
        let rejected = rejected.filter(|it| kept.insert(digest(it))).collect();
        Some((replay.content, rejected))
    }
}

/// Returns the first of the latest repairs that know every change except other repairs.
fn complete_repair<'a>(log: &[Delta], edits: &'a [Save]) -> Option<&'a Save> {
    let is_repair = |delta: &Delta| {
        let mut repairs = edits.iter().filter(|it| it.is_repair());
        repairs.any(|it| delta.to().contains(it.dot) && it.after.includes(delta.to()))
    };
    let complete = edits.iter().filter(|edit| {
        edit.kind == Kind::Repair
            && log
                .iter()
                .all(|it| edit.before.includes(it.to()) || is_repair(it))
    });
    let complete: Vec<_> = complete.collect();
    let is_latest = |edit: &&Save| !complete.iter().any(|it| it.before.contains(edit.dot));
    complete.iter().copied().find(is_latest)
}

/// The merge of the edits that have been replayed so far.
struct Replay<'a> {
    log: &'a [Delta],
    version: VersionVector,
    content: Vec<u8>,
    rejected: Vec<Rejected>,
}

struct Rejected {
    version: Vec<u8>,
    /// The version that a mirror's user edited to get this one.
    base: Option<Vec<u8>>,
}

impl<'a> Replay<'a> {
    fn new(log: &'a [Delta], version: VersionVector) -> Option<Self> {
        Some(Self {
            log,
            content: render_at(log, &version)?,
            version,
            rejected: Vec::new(),
        })
    }

    /// Merges a save, which loses a conflict.
    fn add_save(&mut self, save: &Save) -> Option<()> {
        let mut base = render_at(self.log, &save.before)?;
        let ours = render_at(self.log, &save.after)?;
        // A save that continues a rejected one forms one edit with it, as it would offline.
        let is_continued = |it: &Rejected| it.base.is_some() && it.version == base;
        if let Some(at) = self.rejected.iter().position(is_continued) {
            base = self.rejected.remove(at).base?;
        }
        self.version.merge(&save.after);
        let combined = render_at(self.log, &self.version)?;
        // Lines that both sides added in one place can stay in the order that the CRDT gave them.
        let merged = markdown::merge(&base, &self.content, &ours).filter(|it| *it == combined);
        match merged.or_else(|| markdown::merge(&base, &ours, &self.content)) {
            Some(merged) => self.content = merged,
            None => self.rejected.push(Rejected {
                version: ours,
                base: Some(base),
            }),
        }
        Some(())
    }

    /// Merges edits by other clients, which win a conflict.
    fn add_group(&mut self, group: &Group) -> Option<()> {
        self.version.merge(&group.with_peers);
        if render_at(self.log, &group.remove_from(self.log, &group.with_peers))? == self.content {
            self.content = render_at(self.log, &group.with_peers)?;
            return Some(());
        }
        let after = with_dependencies(self.log, group.changes.clone());
        let base = render_at(self.log, &group.remove_from(self.log, &after))?;
        let theirs = render_at(self.log, &after)?;
        match markdown::merge(&base, &self.content, &theirs) {
            Some(merged) => self.content = merged,
            None => self.rejected.push(Rejected {
                version: std::mem::replace(&mut self.content, theirs),
                base: None,
            }),
        }
        Some(())
    }
}

/// A save or a repair, with the versions of the note that its author had before and after it.
struct Save {
    dot: Dot,
    before: VersionVector,
    after: VersionVector,
    /// All changes that were made without knowing this one.
    unaware: VersionVector,
    kind: Kind,
    /// See [`Record::kept`].
    kept: Vec<String>,
}

impl Save {
    /// Returns `None` if a checkpoint has merged the save, or a change that it depends on, with later changes.
    fn find(log: &[Delta], dot: Dot) -> Option<Self> {
        let index = log.iter().position(|it| it.to().contains(dot))?;
        let (before, after) = versions_around(log, index)?;
        Some(Self {
            dot,
            before,
            after,
            unaware: version_without(log, [dot]),
            kind: Kind::Combined,
            kept: Vec::new(),
        })
    }

    /// Adds what the edit's record says. Returns `None` if the edit's delta ends with a text that its author did not have.
    fn described(mut self, log: &[Delta], record: Record) -> Option<Self> {
        let is_alone = self.before.get(self.dot.replica) == record.start
            && self.after.ahead_of(&self.before) + record.start == self.dot.seq;
        if is_alone && digest(&self.before.encode()) == record.before {
            self.kind = record.kind;
        } else if is_alone && record.kind != Kind::Save {
            self.kind = Kind::Delayed;
        } else if record.kind == Kind::Provisional
            || digest(&render_at(log, &self.after)?) != record.content
        {
            return None;
        }
        self.kept = record.kept;
        Some(self)
    }

    fn is_repair(&self) -> bool {
        matches!(self.kind, Kind::Repair | Kind::Provisional | Kind::Delayed)
    }

    /// Returns all saves and repairs that the log can trace, in the order of their dots, and whether its deltas hide others.
    fn all(log: &[Delta]) -> Option<(Vec<Self>, bool)> {
        let (mut doc, mut found, mut hides) = (empty_note(), BTreeMap::new(), false);
        for (index, delta) in log.iter().enumerate() {
            hides |= !delta.from().is_empty() && versions_around(log, index).is_none();
            let known = doc.version().clone();
            doc.merge(delta).ok()?;
            let dots = doc
                .map(FILE)
                .conflicts(SAVED_BY)
                .into_iter()
                .map(|it| it.dot);
            let dots = dots.filter(|it| !known.is_empty() && !known.contains(*it));
            let dots: Vec<_> = dots.collect();
            let save = match (&dots[..], Record::since(&doc, &known).pop()) {
                ([], _) => continue,
                ([dot], Some(record)) => {
                    Self::find(log, *dot).and_then(|it| it.described(log, record))
                }
                _ => None,
            };
            hides |= save.is_none();
            found.extend(save.map(|it| (it.dot, it)));
        }
        Some((found.into_values().collect(), hides))
    }
}

/// Drops the saves and repairs that need no replay: those in a resolved version, if every change outside that version knows them all.
///
/// A note is resolved after each edit except a provisional or delayed repair, and before each save.
fn unsettled(mut edits: Vec<Save>) -> Vec<Save> {
    let saves = edits.iter().filter(|it| it.kind == Kind::Save);
    let mut resolved: Vec<_> = saves.map(|it| &it.before).collect();
    let finals = edits
        .iter()
        .filter(|it| !matches!(it.kind, Kind::Provisional | Kind::Delayed));
    resolved.extend(finals.map(|it| &it.after));
    resolved.sort_by_cached_key(|it| {
        Reverse(edits.iter().filter(|edit| it.contains(edit.dot)).count())
    });
    let settled = resolved.into_iter().find(|version| {
        let mut included = edits.iter().filter(|it| version.contains(it.dot));
        included.all(|it| version.includes(&it.unaware))
    });
    let settled = settled.cloned().unwrap_or_default();
    edits.retain(|it| !settled.contains(it.dot));
    edits
}

/// Returns the saves without the repairs, each after those that it knows. A longer series of saves comes first, and so wins a conflict.
fn in_replay_order(edits: &[Save]) -> Vec<&Save> {
    let mut left: Vec<_> = edits.iter().filter(|it| !it.is_repair()).collect();
    let saves = left.clone();
    left.sort_by_cached_key(|save| {
        let known = saves.iter().filter(|it| save.before.contains(it.dot));
        (known.count(), Reverse(save.dot))
    });
    let mut order = Vec::new();
    while let Some(last) =
        (left.iter()).position(|save| !left.iter().any(|it| it.before.contains(save.dot)))
    {
        order.push(left.remove(last));
    }
    order.reverse();
    order
}

/// The edits by other clients that know the same saves and repairs. They are replayed as one, because a browser stores each keystroke.
struct Group {
    /// The number of saves to replay first.
    position: usize,
    /// The indexes of the edits in the log.
    members: BTreeSet<usize>,
    changes: VersionVector,
    /// The version with these edits, and all others that know no further save or repair.
    with_peers: VersionVector,
}

impl Group {
    /// Returns the groups that know one of `edits`, in replay order. Each comes as early as the order of the `saves` allows.
    fn all(log: &[Delta], edits: &[Save], saves: &[&Save]) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for (index, delta) in log.iter().enumerate() {
            let has_seen = |it: &Save| !it.unaware.includes(delta.to());
            let known: Vec<_> = edits
                .iter()
                .filter(|it| has_seen(it))
                .map(|it| it.dot)
                .collect();
            if known.is_empty()
                || edits
                    .iter()
                    .any(|it| delta.to().contains(it.dot) && it.after.includes(delta.to()))
            {
                continue;
            }
            let position = saves
                .iter()
                .rposition(|it| has_seen(it))
                .map_or(0, |at| at + 1);
            let unknown = edits.iter().filter(|it| !has_seen(it)).map(|it| it.dot);
            let group = groups.entry((position, known.len(), known));
            let group = group.or_insert_with(|| Self {
                position,
                members: BTreeSet::new(),
                changes: VersionVector::new(),
                with_peers: version_without(log, unknown),
            });
            group.members.insert(index);
            group.changes.merge(delta.to());
        }
        groups.into_values().collect()
    }

    fn remove_from(&self, log: &[Delta], version: &VersionVector) -> VersionVector {
        let mut rest = VersionVector::new();
        for (index, delta) in log.iter().enumerate() {
            if version.includes(delta.to()) && !self.members.contains(&index) {
                rest.merge(delta.to());
            }
        }
        rest
    }
}

/// Returns the versions that the sender of a delta had without and with it, or `None` if the earlier deltas do not add up to the first.
fn versions_around(log: &[Delta], index: usize) -> Option<(VersionVector, VersionVector)> {
    let after = with_dependencies(&log[..=index], log[index].to().clone());
    let mut before = VersionVector::new();
    for earlier in log[..index].iter().filter(|it| after.includes(it.to())) {
        before.merge(earlier.to());
    }
    let mut recorded = before.clone();
    recorded.merge(log[index].to());
    (!before.is_empty() && before.includes(log[index].from()) && recorded == after)
        .then_some((before, after))
}

/// Completes a version, because a delta may omit the dependencies that those of its author's earlier deltas imply.
fn with_dependencies(log: &[Delta], mut version: VersionVector) -> VersionVector {
    for delta in log.iter().rev() {
        if version.includes(delta.to()) {
            version.merge(delta.from());
        }
    }
    version
}

/// Returns the latest version that has none of these dots, and no change that depends on one.
fn version_without(log: &[Delta], dots: impl IntoIterator<Item = Dot>) -> VersionVector {
    let (dots, mut version) = (Vec::from_iter(dots), VersionVector::new());
    for delta in log {
        if version.includes(delta.from()) && !dots.iter().any(|it| delta.to().contains(*it)) {
            version.merge(delta.to());
        }
    }
    version
}

fn empty_note() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc
}

/// Returns the note's file at an earlier version, or `None` if the log's deltas do not add up to that version.
fn render_at(log: &[Delta], version: &VersionVector) -> Option<Vec<u8>> {
    let mut doc = empty_note();
    for delta in log.iter().filter(|it| version.includes(it.to())) {
        doc.merge(delta).ok()?;
    }
    (doc.version() == version).then(|| Markdown::of(&doc).render())
}

#[cfg(test)]
mod tests;
