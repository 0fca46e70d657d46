//! The keys of the backend's rows.
//!
//! ```text
//! ["commit", number]          a commit of the table
//! ["bucket", ID]              a bucket of the table
//! ["damaged", ID]             a commit or bucket that could not be read
//! ["rec", name, key]          a large snapshot or delta
//! ["log", name]               the journal
//! ["gc", name]                the progress of garbage collection
//! ["exp", name]               a snapshot from before the document expired
//! ["view", name]              a version and the stored view of it
//! ["used", name]              the time of the last use, if a workspace may evict the copy
//! ["refused", name, ID]       an entry of refused work
//! ["att…", name, hash, …]     attachments; see `wasm/ts/attachments/store.ts`
//! ["att-lost", user, relays]  these relays have lost data; see `wasm/ts/attachment-hooks.ts`
//! ["ws", prefix, relays, …]   a workspace's listing, and its numbered parts
//! ["hidden", prefix]          the copies that a workspace does not list
//! ["cmp", user, relays]       the state of the comparison with these relays
//! ["ids", replica]            the replica ID pool; "ids:worker" in workers, and "ids:EPOCH" if the backend has one
//! ["keys", entry]             an entry of the key history
//! ["kin", relays, home]       these relays may have the copies of `home`
//! ["login", expiry, hash]     a token that a relay has accepted, on a server
//! ["grants", user, hash]      the grants of a user's tokens, on a server
//! ["moved"]                   the namespace has its user's earlier copies
//! ["user", ""]                the user who signed in last
//! ["removed", index]          the removal log
//! ```
//!
//! The first part of the keys from `rec` to `cmp` names their owner, as in `"rec@ada"`. A guest's keys have no suffix.
//! [`super::copy`] describes the entries of the table.

use driftwood_sync::DocumentName;

use super::backend::{Key, Range};
use crate::driver::Owner;

pub(super) const RECORDS: &str = "rec";
/// The section of the journals.
pub const JOURNALS: &str = "log";
/// The section of the states of garbage collection.
pub const TOMBSTONES: &str = "gc";
/// The section of the snapshots from before an expiry.
pub const EXPIRED: &str = "exp";
/// The section of the stored views.
pub const VIEWS: &str = "view";
/// The section of the key history.
pub const KEY_HISTORY: &str = "keys";
/// The section of the attachments' states.
pub const ATTACHMENTS: &str = "att";
pub(super) const ATTACHMENT_PARTS: &str = "att-part";
pub(super) const ATTACHMENT_OUTBOX: &str = "att-out";
pub(super) const REFUSED: &str = "refused";
pub(super) const USED: &str = "used";
pub(super) const LISTINGS: &str = "ws";
/// The section of the names that a workspace's preview skips.
pub const HIDDEN_NAMES: &str = "hidden";
pub(super) const COMPARISONS: &str = "cmp";
pub(super) const RELATED: &str = "kin";
pub(super) const POOL: &str = "ids";
pub(super) const DAMAGED: &str = "damaged";

/// The sections whose rows belong to one copy.
pub(super) const COPY_SECTIONS: [&str; 10] = [
    USED,
    REFUSED,
    VIEWS,
    EXPIRED,
    TOMBSTONES,
    RECORDS,
    JOURNALS,
    ATTACHMENTS,
    ATTACHMENT_PARTS,
    ATTACHMENT_OUTBOX,
];

/// Identifies one owner's copy of a document.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyId {
    /// The owner.
    pub owner: Owner,
    /// The document.
    pub name: DocumentName,
}

impl CopyId {
    /// Returns the ID of an owner's copy.
    pub fn new(owner: Option<&str>, name: &DocumentName) -> Self {
        let (owner, name) = (owner.map(Into::into), name.clone());
        Self { owner, name }
    }

    /// Returns the key of this copy's row in a section, or the prefix of its rows.
    pub fn row(&self, kind: &str) -> Key {
        Key::new(&[&section(kind, self.owner.as_deref()), self.name.as_str()])
    }

    /// Returns the copy that a row belongs to.
    pub(super) fn of_row(key: &Key) -> Option<Self> {
        let owner = key.text(0).split_once('@').map(|it| it.1);
        Some(Self::new(owner, &DocumentName::new(key.text(1)).ok()?))
    }
}

/// Returns the first part of an owner's keys in a section.
pub fn section(kind: &str, owner: Option<&str>) -> String {
    owner.map_or_else(|| kind.to_owned(), |owner| [kind, "@", owner].concat())
}

/// Returns the range of an owner's rows in a section.
pub fn section_range(kind: &str, owner: Option<&str>) -> Range {
    Range::under(Key::new(&[&section(kind, owner)]))
}

/// Returns the range of the sections from `kind` + `first` up to `kind` + `end`, which is excluded.
pub(super) fn sections(kind: &str, first: &str, end: &str) -> Range {
    let key = |suffix| Key::new(&[&[kind, suffix].concat()]);
    Range::new(key(first), key(end))
}

/// Returns the ranges of the guest's rows in a section, and of all users' rows.
pub(super) fn all_owners(kind: &str) -> [Range; 2] {
    // "A" is the character after "@".
    [section_range(kind, None), sections(kind, "@", "A")]
}

/// Returns the range of all replica ID pools.
pub(super) fn pools() -> Range {
    // ";" is the character after ":".
    sections(POOL, "", ";")
}

/// Returns the owners whose copies `user` may open.
pub fn visible_to(user: Option<&str>) -> impl Iterator<Item = Option<&str>> {
    std::iter::once(None).chain(user.map(Some))
}
