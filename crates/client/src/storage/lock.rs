//! The data folder's exclusive lock. The lock file names its holder, for error messages.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

/// How often the lock is tried while another process has it.
const POLL: Duration = Duration::from_millis(5);

/// The data folder's exclusive lock. It is held until this value is dropped or the process exits.
pub(super) struct FolderLock {
    _file: File,
}

impl FolderLock {
    /// Takes the lock. The timeout restarts whenever the holder changes.
    pub(super) fn take(path: &Path, label: &str, wait: Duration) -> Result<Self> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(Error::io("get write access to", path))?;
        let mut give_up = Instant::now() + wait;
        let mut before = None;
        loop {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(Error::io("lock", path)(error)),
            }
            let now = holder(&mut file);
            if before.as_ref() != Some(&now) {
                before = Some(now);
                give_up = Instant::now() + wait;
            } else if Instant::now() >= give_up {
                return Err(Error::Busy { holder: now });
            }
            thread::sleep(POLL);
        }
        // A failure is ignored, because the holder's name is used only in error messages.
        let _ = write_holder(&mut file, label);
        Ok(Self { _file: file })
    }
}

fn write_holder(file: &mut File, label: &str) -> std::io::Result<()> {
    let text = format!("`{label}` (process {})\n", std::process::id());
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(text.as_bytes())
}

fn holder(file: &mut File) -> String {
    let mut text = String::new();
    let read = file.rewind().and_then(|()| file.read_to_string(&mut text));
    match text.trim() {
        holder if read.is_ok() && !holder.is_empty() => holder.to_owned(),
        _ => "another process".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_timeout_error_names_the_process_that_holds_the_lock() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let path = folder.path().join("lock");
        let first = FolderLock::take(&path, "replay", Duration::ZERO).expect("the lock is free");
        let error = FolderLock::take(&path, "show", Duration::from_millis(20));
        let error = error.err().expect("the lock is held").to_string();
        assert!(error.contains("`replay` (process "), "{error}");
        drop(first);
        FolderLock::take(&path, "show", Duration::ZERO).expect("the lock was released");
    }

    #[cfg(unix)]
    #[test]
    fn the_lock_timeout_restarts_when_the_holder_changes() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let path = folder.path().join("lock");
        let wait = Duration::from_millis(500);
        let lock = FolderLock::take(&path, "set 0", Duration::ZERO).expect("the lock is free");
        let last = thread::spawn({
            let path = path.clone();
            move || FolderLock::take(&path, "show", wait).map(drop)
        });
        let begun = Instant::now();
        let mut file = OpenOptions::new()
            .write(true)
            .open(&path)
            .expect("the lock file exists");
        for number in 1.. {
            file.rewind().expect("the file is seekable");
            write!(file, "{number:020}").expect("the write succeeds");
            if begun.elapsed() > 3 * wait {
                break;
            }
        }
        drop(lock);
        last.join()
            .expect("no panic")
            .expect("the waiting thread gets the lock");
    }
}
