//! Replays the seed corpus and the recorded crashes of fuzz targets. The `sync` crate also uses this module.

use std::fs;
use std::path::{Path, PathBuf};

/// A fuzz target's name and what it calls.
pub(crate) type Target = (&'static str, fn(&[u8]));

/// A target's folder under `fuzz/`.
fn fuzz(folder: &str, target: &str) -> PathBuf {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz");
    fuzz.join(folder).join(target)
}

/// Checks every file. Call this once per process, because the checks measure the memory of the whole process.
pub(crate) fn all(targets: &[Target]) {
    for (target, check) in targets {
        let mut count = 0;
        for folder in ["corpus", "crashes"] {
            let Ok(files) = fs::read_dir(fuzz(folder, target)) else {
                continue;
            };
            for file in files {
                let file = file.expect("the folder can be read").path();
                let bytes = fs::read(&file).expect("the file can be read");
                // Identifies the file if the check fails.
                println!("{}", file.display());
                check(&bytes);
                count += 1;
            }
        }
        assert!(count > 0, "no corpus for {target}");
    }
}

/// Writes a file to a target's seed corpus.
pub(crate) fn put(target: &str, name: &str, bytes: &[u8]) {
    let folder = fuzz("corpus", target);
    fs::create_dir_all(&folder).expect("a folder of ours");
    fs::write(folder.join(name), bytes).expect("a folder of ours");
}
