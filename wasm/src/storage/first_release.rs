//! Finds the unsent edits that version 0.1.0 stored. That release had no outbox.
//!
//! It wrote no revision markers either, so only copies without one are examined. The keys of their records usually show whether
//! a relay has acknowledged everything, so few documents are loaded.

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use crate::platform::error::Failure;
use crate::storage::database::{Database, prefix};
use crate::storage::layout::{
    self, DOCUMENTS, FIRST_RELEASE, RECORDS, REVISIONS, StoredCopy, bytes_of, part, read_section,
    section,
};
use crate::storage::loading::{self, Metadata};
use crate::storage::record;
use crate::util::sorted_map::SortedMap;

/// A copy with changes that no relay has acknowledged.
pub(crate) struct UnsentCopy {
    pub(crate) name: DocumentName,
    /// Whether a relay has acknowledged earlier changes. If not, the app may have opened the document without a relay.
    pub(crate) was_synced: bool,
}

/// The copies with such edits that `user` may open.
pub(crate) async fn unsent(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<UnsentCopy>, Failure> {
    let mut found = Vec::new();
    for owner in layout::visible_to(user) {
        let mut copies = copies_without_revision(database, owner).await?;
        if copies.is_empty() {
            continue;
        }
        for key in database.keys(&prefix(&[&section(RECORDS, owner)])?).await? {
            let Ok(name) = DocumentName::new(&part(&key, 1)) else {
                continue;
            };
            let Some(acks) = copies.get(&name) else {
                continue;
            };
            let (key, was_synced) = (part(&key, 2), !acks.is_empty());
            let is_unsent = match record::last_of(&key) {
                Some((replica, seq)) if seq > acks.get(replica) => true,
                _ if !key.starts_with(record::SNAPSHOT) || record::is_snapshot_at(&key, acks) => {
                    false
                }
                _ => !acks.includes(&stored_version(database, owner, &name).await?),
            };
            if is_unsent {
                copies.remove(&name);
                found.push(UnsentCopy { name, was_synced });
            }
        }
    }
    Ok(found)
}

/// The acknowledged version of each copy that no later release has edited.
async fn copies_without_revision(
    database: &Database,
    owner: Option<&str>,
) -> Result<SortedMap<DocumentName, VersionVector>, Failure> {
    let mut edited = SortedMap::new();
    // The metadata is read first. A copy that is created between the two reads then has its marker.
    let documents = read_section(database, DOCUMENTS, owner).await?;
    for (key, value) in read_section(database, REVISIONS, owner).await? {
        let is_old = bytes_of(&value).is_some_and(|it| it.starts_with(FIRST_RELEASE.as_bytes()));
        if let (false, Ok(name)) = (is_old, DocumentName::new(&part(&key, 1))) {
            edited.insert(name, ());
        }
    }
    let mut copies = SortedMap::new();
    for (key, value) in documents {
        let name = DocumentName::new(&part(&key, 1)).ok();
        if let Some(name) = name.filter(|it| !edited.contains(it)) {
            let acks = Metadata::decode(bytes_of(&value).as_deref()).map(|it| it.0);
            copies.insert(name, acks.unwrap_or_default().relay);
        }
    }
    Ok(copies)
}

/// The version of a stored copy. It is empty if a later release has written the copy in a new format.
async fn stored_version(
    database: &Database,
    owner: Option<&str>,
    name: &DocumentName,
) -> Result<VersionVector, Failure> {
    let rows = database.read(&StoredCopy::ranges(owner, name)?).await?;
    let copy = StoredCopy::from_rows(owner.map(Into::into), &rows);
    let loaded = loading::load(ReplicaId::new(0), &copy.records);
    Ok(loaded.map_or_default(|it| it.doc.version().clone()))
}
