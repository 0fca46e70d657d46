//! Tells when the mirrored folder should be scanned: after a notification from the file system, or else regularly.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use notify::event::{AccessKind, AccessMode};
use notify::{Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::Notify;

use crate::folder::ignore::IGNORE_FILE;
use crate::output::complain;

/// Without notifications, the pause between scans is this multiple of a scan's duration, within the bounds below.
const POLL_FACTOR: u32 = 30;
const POLL_PAUSE_MIN: Duration = Duration::from_millis(150);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(2);
/// With notifications, a rare scan still finds the changes that were not announced.
const BACKUP_FACTOR: u32 = 1_000;
const BACKUP_PAUSE_MIN: Duration = Duration::from_secs(10);
const BACKUP_PAUSE_MAX: Duration = Duration::from_secs(120);
/// If a change is still not announced this long after a scan has found it, notifications count as broken. On Windows, `notify` can
/// drop events or the whole subscription without reporting an error.
const ANNOUNCEMENT_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Watcher {
    notifier: Option<RecommendedWatcher>,
    shared: Arc<Shared>,
    /// When the folder must be listed again even without a notification.
    due: Option<Instant>,
    /// When a change that a scan has found must have been announced.
    announcement_due: Option<Instant>,
}

#[derive(Default)]
struct Shared {
    changed: Notify,
    has_changed: AtomicBool,
    has_failed: AtomicBool,
}

impl Shared {
    fn fail(&self, error: &dyn Display) {
        if !self.has_failed.swap(true, Ordering::Relaxed) {
            complain(format_args!(
                "warning: cannot watch the folder ({error}); scanning it regularly instead"
            ));
        }
    }
}

impl Watcher {
    /// Subscribes to notifications. The default value polls instead.
    pub(super) fn start(root: &Path) -> Self {
        let shared = Arc::new(Shared::default());
        let (inner, folder) = (Arc::clone(&shared), root.to_owned());
        let on_event = move |event: notify::Result<Event>| {
            match event {
                Ok(event) if !is_relevant(&folder, &event) => return,
                Ok(_) => {}
                Err(error) => inner.fail(&error),
            }
            inner.has_changed.store(true, Ordering::SeqCst);
            inner.changed.notify_one();
        };
        let config = notify::Config::default().with_follow_symlinks(false);
        let notifier = RecommendedWatcher::new(on_event, config)
            .and_then(|mut it| it.watch(root, RecursiveMode::Recursive).map(|()| it));
        Self {
            notifier: notifier.map_err(|error| shared.fail(&error)).ok(),
            shared,
            due: None,
            announcement_due: None,
        }
    }

    /// Waits for a notification. This method is cancel safe.
    pub(super) async fn changed(&self) {
        self.shared.changed.notified().await;
    }

    fn is_notified(&self) -> bool {
        self.notifier.is_some() && !self.shared.has_failed.load(Ordering::Relaxed)
    }

    /// Tells that the next scan has no earlier listing to compare with.
    pub(super) fn forget_listing(&mut self) {
        self.due = None;
    }

    /// Runs a scan, and tells it whether the folder has been quiet since the previous one. The scan returns whether it found a change.
    pub(super) fn scan(
        &mut self,
        began: Instant,
        scan: impl FnOnce(bool) -> Result<bool>,
    ) -> Result<()> {
        let is_announced = self.shared.has_changed.swap(false, Ordering::SeqCst);
        let ended = self
            .announcement_due
            .take_if(|it| is_announced || began >= *it);
        if ended.is_some() && !is_announced {
            self.shared.fail(&"the system did not announce a change");
        }
        let expects_nothing = !is_announced && self.is_notified() && self.due.is_some();
        let is_quiet = expects_nothing && self.due.is_some_and(|it| began < it);
        if scan(is_quiet)? && expects_nothing {
            self.announcement_due
                .get_or_insert(began + ANNOUNCEMENT_DELAY_MAX);
        }
        if !is_quiet {
            let pause = if self.is_notified() {
                (began.elapsed() * BACKUP_FACTOR).clamp(BACKUP_PAUSE_MIN, BACKUP_PAUSE_MAX)
            } else {
                (began.elapsed() * POLL_FACTOR).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX)
            };
            self.due = Some(Instant::now() + pause);
        }
        Ok(())
    }

    /// Returns the longest pause before the next scan.
    pub(super) fn pause(&self) -> Duration {
        let due = self.due.into_iter().chain(self.announcement_due).min();
        due.map_or(Duration::ZERO, |it| {
            it.saturating_duration_since(Instant::now())
        })
    }
}

/// Returns `false` for reads, which the mirror itself causes, and for changes to hidden paths.
fn is_relevant(root: &Path, event: &Event) -> bool {
    let is_visible = |path: &Path| {
        let mut names = path.strip_prefix(root).into_iter().flatten();
        names.all(|name| name == IGNORE_FILE || !name.as_encoded_bytes().starts_with(b"."))
    };
    let ends_write = event.kind == EventKind::Access(AccessKind::Close(AccessMode::Write));
    event.need_rescan()
        || ((ends_write || !event.kind.is_access()) && event.paths.iter().any(|it| is_visible(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_that_is_never_announced_starts_polling_and_a_late_announcement_does_not() -> Result<()>
    {
        for is_announced in [false, true] {
            let folder = tempfile::tempdir()?;
            let (mut watcher, start) = (Watcher::start(folder.path()), Instant::now());
            for time in [start, start + BACKUP_PAUSE_MAX * 2] {
                watcher.scan(time, |_| Ok(true))?;
                assert!(watcher.is_notified());
            }
            watcher
                .shared
                .has_changed
                .store(is_announced, Ordering::SeqCst);
            watcher.scan(start + BACKUP_PAUSE_MAX * 3, |_| Ok(false))?;
            assert_eq!(watcher.is_notified(), is_announced);
        }
        Ok(())
    }
}
