//! Lets a discard or a purge free space on a full disk.
//!
//! Both must write before they can delete. They may use the reserve that other writes leave free. If another program has
//! taken that too, they delete the *ballast*, a file without content that a relay keeps for this purpose.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use driftwood_crdt::VersionVector;
use driftwood_sync::deletion::is_discarded;
use fs4::FileExt as _;

use super::folder::available_bytes;

pub(crate) const BALLAST: &str = "ballast";
const BALLAST_BYTES: u64 = 16 << 20;

/// The ballast is created while the free space is in this range. A disk with more does not need it yet.
const BALLAST_RANGE: std::ops::Range<u64> = 160 << 20..1 << 30;

/// A write that frees space leaves the reserve divided by this number. A write that fails would be fatal.
pub(crate) const FREEING_SHARE: u64 = 64;

/// The size of a discard that does not depend on its document's size.
const DISCARD_BYTES: u64 = 4 << 10;

/// The space that a purge needs for its records.
const PURGE_BYTES: u64 = 64 << 10;

/// Whether a delta of `bytes` that leads `to` a version discards a stored document, and is small enough to be worth the reserve.
pub(crate) fn is_discard(
    (held, stored_bytes): (&VersionVector, u64),
    to: &VersionVector,
    bytes: usize,
) -> bool {
    let mut after = held.clone();
    after.merge(to);
    !held.is_empty()
        && !is_discarded(held)
        && is_discarded(&after)
        && bytes as u64 <= DISCARD_BYTES + stored_bytes / 2
}

/// Creates the ballast in a data folder, if its disk is getting full.
///
/// # Errors
/// If a file operation fails.
pub fn keep_ballast(folder: &Path) -> io::Result<()> {
    let path = folder.join(BALLAST);
    if !BALLAST_RANGE.contains(&available_bytes(folder)?) || path.exists() {
        return Ok(());
    }
    let allocated = File::create(&path)?.allocate(BALLAST_BYTES);
    allocated.inspect_err(|_| drop(fs::remove_file(&path)))
}

/// Deletes the ballast if the disk has no room for a purge's records. Returns whether it has room then.
///
/// # Errors
/// If the free space cannot be read.
pub fn make_room_for_purge(folder: &Path) -> io::Result<bool> {
    if available_bytes(folder)? < PURGE_BYTES {
        let _may_be_missing = fs::remove_file(folder.join(BALLAST));
    }
    Ok(available_bytes(folder)? >= PURGE_BYTES)
}
