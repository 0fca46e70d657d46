//! Replays the seed corpus and the recorded crashes of fuzz targets. The `sync` crate also uses this module.

use std::fs;
use std::path::{Path, PathBuf};

/// A fuzz target's name and the function that checks one input.
pub(crate) type Target = (&'static str, fn(&[u8]));

/// A target's folder under `tests/fuzz/`.
fn fuzz(folder: &str, target: &str) -> PathBuf {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .map(|above| above.join("tests/fuzz"))
        .find(|fuzz| fuzz.is_dir())
        .expect("tests/fuzz is above the crate");
    fuzz.join(folder).join(target)
}

/// Returns the path and content of every corpus and crash file of a target, sorted by path.
pub(crate) fn files(target: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for folder in ["corpus", "crashes"] {
        let Ok(entries) = fs::read_dir(fuzz(folder, target)) else {
            continue;
        };
        for entry in entries {
            let path = entry.expect("the folder can be read").path();
            let bytes = fs::read(&path).expect("the file can be read");
            files.push((path, bytes));
        }
    }
    assert!(!files.is_empty(), "no corpus for {target}");
    files.sort();
    files
}

/// Checks every file. Call this once per process, because the checks measure the memory of the whole process.
pub(crate) fn all(targets: &[Target]) {
    for (target, check) in targets {
        for (path, bytes) in files(target) {
            // Identifies the file if the check fails.
            println!("{}", path.display());
            check(&bytes);
        }
    }
}

/// Writes a file to a target's seed corpus.
pub(crate) fn put(target: &str, name: &str, bytes: &[u8]) {
    let folder = fuzz("corpus", target);
    fs::create_dir_all(&folder).expect("the corpus folder is writable");
    fs::write(folder.join(name), bytes).expect("the corpus folder is writable");
}
