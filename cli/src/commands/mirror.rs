//! `driftwood mirror`: runs a [`Mirror`] and syncs the notes with the relay.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use driftwood_client::storage::Storage;
use driftwood_client::{Event, Level, Repo};
use tokio::time::sleep;

use super::{interrupted, relay_or_last, sync, Outcome};
use crate::access::Access;
use crate::folder::Folder;
use crate::mirror::Mirror;
use crate::note;
use crate::output::{complain, tell};
use crate::problem::log_event;

/// The shortest pause between two scans. A file must be unchanged for this long before it is read.
const SCAN_PAUSE: Duration = Duration::from_millis(150);
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(2);
/// When nothing changes, the pause between folder scans is this multiple of a scan's duration.
const IDLE_FACTOR: u32 = 30;

pub(super) async fn run(
    storage: &Storage,
    root: &Path,
    relay: Option<String>,
    access: &Access,
    once: bool,
    json: bool,
) -> Result<Outcome> {
    let relay = relay_or_last(storage, relay)?;
    let mut mirror = Mirror::open(storage, Folder::create(root)?, json)?;
    // Sync first, so that existing files are matched with the relay's notes instead of being imported as new ones.
    if let Some(relay) = &relay {
        sync::quietly(storage, access, relay, &[]).await?;
    }
    if !once {
        return follow(storage, mirror, root, relay.as_deref(), access).await;
    }
    while mirror.step()? {
        sleep(SCAN_PAUSE).await;
    }
    let synced = match &relay {
        Some(relay) => sync::quietly(storage, access, relay, &[]).await?,
        None => Outcome::Done,
    };
    Ok(if mirror.has_problems() {
        Outcome::Failed
    } else {
        synced
    })
}

async fn follow(
    storage: &Storage,
    mut mirror: Mirror,
    root: &Path,
    relay: Option<&str>,
    access: &Access,
) -> Result<Outcome> {
    let mut token_file = access.token_file()?;
    let repo = Repo::with_storage(storage.clone(), access.options()?.sync_all(true))?;
    let mut events = repo.events();
    let notebook = repo.doc(note::notebook()).await?;
    let track_listed = || repo.track(notebook.read(note::listed).into_keys(), Level::Relay);
    track_listed();
    if let Some(relay) = relay {
        repo.connect(relay).await?;
    }
    let mode = relay.map_or("without a relay".to_owned(), |relay| {
        format!("through {relay}")
    });
    tell(format_args!(
        "mirroring {} {mode}; press Ctrl-C to stop",
        root.display()
    ));

    let mut interrupted = std::pin::pin!(interrupted());
    let (mut pause, mut last_error) = (Duration::ZERO, String::new());
    loop {
        tokio::select! {
            biased;
            () = &mut interrupted => break,
            () = sleep(pause) => {}
        }
        token_file.reload(&repo);
        while let Some(event) = events.try_next() {
            match event {
                Event::Stored(name) if name == *notebook.name() => track_listed(),
                event => log_event(relay.unwrap_or_default(), &event),
            }
        }
        mirror.check_folder()?;
        let began = Instant::now();
        pause = match mirror.step() {
            Ok(is_busy) => {
                last_error.clear();
                if is_busy {
                    SCAN_PAUSE
                } else {
                    (began.elapsed() * IDLE_FACTOR).clamp(SCAN_PAUSE, SCAN_PAUSE_MAX)
                }
            }
            Err(error) => {
                if std::mem::replace(&mut last_error, format!("{error:#}")) != last_error {
                    complain(format_args!("{last_error}; trying again"));
                }
                SCAN_PAUSE_MAX
            }
        };
    }
    repo.close().await?;
    Ok(Outcome::Done)
}
