//! The trash, which keeps removed and replaced files for 30 days.

use anyhow::Result;

use super::files::Files;

const TRASH: &str = ".driftwood/trash";
const RETENTION_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// Returns a place in the trash for the file `path`.
pub(super) fn free_path(files: &dyn Files, path: &str, now_ms: u64) -> String {
    (now_ms..u64::MAX)
        .map(|time_ms| format!("{TRASH}/{time_ms}/{path}"))
        .find(|it| files.metadata(it).is_none())
        .expect("only finitely many paths are taken")
}

/// Deletes the expired files. Those from before `expiring_since_ms` are kept as if they had been trashed then.
pub(super) fn expire(files: &dyn Files, expiring_since_ms: u64, now_ms: u64) -> Result<()> {
    let is_expired =
        |time_ms: u64| now_ms.saturating_sub(time_ms.max(expiring_since_ms)) > RETENTION_MS;
    for name in files.children(TRASH) {
        if name.parse().is_ok_and(is_expired) {
            files.remove(&format!("{TRASH}/{name}"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Folder;

    #[test]
    fn files_expire_after_the_retention_but_not_at_once_after_an_upgrade() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let folder = Folder::open(dir.path())?;
        for time_ms in [1, 200] {
            folder.write(&free_path(&folder, "a.md", time_ms), b"text")?;
        }
        expire(&folder, 100, RETENTION_MS + 50)?;
        assert_eq!(folder.children(TRASH).len(), 2);
        expire(&folder, 100, RETENTION_MS + 150)?;
        assert_eq!(folder.children(TRASH), ["200"]);
        Ok(())
    }
}
