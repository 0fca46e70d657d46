//! Lets clients notice a restored disk snapshot, which the relay itself cannot tell from its own folder.
//!
//! A *run* lasts from a start of the relay to its exit, and has a random ID. The file `runs` lists the latest runs of which the folder
//! has every acknowledged change. A client that last connected in an unlisted run compares its documents with the relay's.
//!
//! A snapshot lacks the runs that began after it. One that was taken during a run looks like a crash, so each run also keeps an empty
//! *witness* file in the temporary folder until it stops. An unfinished run stays listed only if its witness exists.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use driftwood_sync::RUNS_MAX;
use serde::{Deserialize, Serialize};

const FILE: &str = "runs";

#[derive(Serialize, Deserialize)]
struct Runs {
    /// The newest comes first.
    ids: Vec<u64>,
    is_running: bool,
}

fn witness(run: u64) -> PathBuf {
    std::env::temp_dir().join(format!("driftwood-run-{run:016x}"))
}

impl Runs {
    fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()
    }

    fn write(&self, folder: &Path) -> io::Result<()> {
        driftwood_store::files::replace_private(&folder.join(FILE), &serde_json::to_vec(self)?)
            .map(drop)
    }
}

/// Records a new run, and returns the listed runs. A failure costs each client only a comparison, so the relay starts anyway.
pub(crate) fn begin(folder: &Path) -> Vec<u64> {
    let is_whole = |it: &Runs| {
        let newest = it.ids.first();
        !it.is_running || newest.is_some_and(|&run| fs::remove_file(witness(run)).is_ok())
    };
    let earlier = Runs::read(folder).filter(is_whole);
    let mut ids = vec![driftwood_net::random()];
    ids.extend(earlier.into_iter().flat_map(|it| it.ids).take(RUNS_MAX - 1));
    let runs = Runs {
        ids,
        is_running: true,
    };
    match runs.write(folder) {
        Ok(()) => drop(File::create_new(witness(runs.ids[0]))),
        Err(error) => {
            tracing::warn!(%error, "cannot write the file `runs`; clients will compare their documents after the next start");
        }
    }
    runs.ids
}

/// Records that the run has stopped with every acknowledged change in the folder.
pub(crate) fn end(folder: &Path) {
    let Some(mut runs) = Runs::read(folder).filter(|it| it.is_running && !it.ids.is_empty()) else {
        return;
    };
    runs.is_running = false;
    if runs.write(folder).is_ok() {
        let _ = fs::remove_file(witness(runs.ids[0]));
    }
}
