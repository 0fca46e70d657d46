//! Detects that a data folder is a copy, which may lack acknowledged changes.
//!
//! The file `identity` holds the time of the last detection, and then its own creation time. Copying the file
//! preserves that content but makes it false. Each check replaces the file, so that an older copy is also
//! noticed if it is written over the folder in place. A snapshot of the whole file system goes unnoticed.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use driftwood_sync::Time;

use super::files::replace;

const IDENTITY: &str = "identity";

/// Checks whether the data folder is a copy or was [restored](mark_restored). Returns the time of the latest such detection,
/// which may be `now`. Call it with the store open, when a relay starts and when it stops.
///
/// # Errors
/// If a file operation fails.
pub fn detect_rollback(folder: &Path, now: Time) -> io::Result<Option<Time>> {
    let path = folder.join(IDENTITY);
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        Err(error) => return Err(error),
    };
    // The file has two lines: the time of the last detection, and the file's own creation time. A crash can leave the second
    // line missing or unfinished.
    let mut lines = text.split_inclusive('\n').filter(|it| it.ends_with('\n'));
    let time = lines.next().and_then(|it| it.trim().parse().ok());
    let mut detected_ms: u64 = time.unwrap_or(0);
    if let Some(recorded) = lines.next()
        && recorded.trim() != identity(&path)?
    {
        detected_ms = now.as_millis().max(detected_ms.saturating_add(1));
    }
    let mut file = replace(&path, format!("{detected_ms}\n").as_bytes())?;
    // Append the creation time only after the rename, because on Windows a rename can change it.
    file.write_all(format!("{}\n", identity(&path)?).as_bytes())?;
    file.sync_all()?;
    Ok((detected_ms > 0).then(|| Time::from_millis(detected_ms)))
}

/// Makes the next [`detect_rollback`] report a rollback.
///
/// # Errors
/// If a file operation fails.
pub fn mark_restored(folder: &Path) -> io::Result<()> {
    replace(&folder.join(IDENTITY), b"0\nrestored\n").map(drop)
}

/// Identifies a file by its creation time. The inode number is only a fallback, because file systems reuse inode numbers.
fn identity(path: &Path) -> io::Result<String> {
    let metadata = fs::metadata(path)?;
    let created = metadata.created().ok();
    if let Some(age) = created.and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok()) {
        return Ok(format!("created {}", age.as_nanos()));
    }
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
    #[cfg(not(unix))]
    let inode = 0;
    Ok(format!("inode {inode}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detect(folder: &Path, now_ms: u64) -> Option<u64> {
        let detected = detect_rollback(folder, Time::from_millis(now_ms));
        detected.expect("writable").map(Time::as_millis)
    }

    /// Waits until a new file gets a later creation time than the identity file. File times advance in steps of
    /// several milliseconds.
    fn wait_for_a_new_file_time(folder: &Path) {
        let old = identity(&folder.join(IDENTITY)).expect("the file exists");
        let probe = || tempfile::NamedTempFile::new_in(folder).expect("writable");
        while identity(probe().path()).expect("the file exists") == old {}
    }

    #[test]
    fn no_rollback_is_reported_after_restarting_or_moving_the_folder_or_interrupting_a_check()
    -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let (first, moved) = (root.path().join("first"), root.path().join("moved"));
        fs::create_dir(&first)?;
        assert_eq!((detect(&first, 1), detect(&first, 2)), (None, None));
        fs::rename(&first, &moved)?;
        assert_eq!(detect(&moved, 3), None);
        for text in ["", "0\n", "0\ncrea"] {
            fs::write(moved.join(IDENTITY), text)?;
            assert_eq!(detect(&moved, 4), None);
        }
        Ok(())
    }

    #[test]
    fn copying_or_restoring_a_folder_is_detected_as_a_rollback_only_once() -> io::Result<()> {
        let (original, copy) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (original, copy) = (original.path(), copy.path());
        detect(original, 1);
        let old = fs::read(original.join(IDENTITY))?;
        wait_for_a_new_file_time(original);
        fs::write(copy.join(IDENTITY), &old)?;
        assert_eq!((detect(copy, 10), detect(copy, 11)), (Some(10), Some(10)));

        assert_eq!(detect(original, 20), None);
        fs::write(original.join(IDENTITY), &old)?;
        assert_eq!(detect(original, 21), Some(21), "overwritten in place");

        mark_restored(copy)?;
        assert_eq!((detect(copy, 30), detect(copy, 31)), (Some(30), Some(30)));
        Ok(())
    }
}
