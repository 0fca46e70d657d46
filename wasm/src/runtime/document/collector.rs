//! The state in memory of a document's [garbage collection](super::gc).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_client_core::storage::loading::Backups;
use js_sys::Promise;

use crate::platform::host::{self, Timer};

/// How long a tab may rely on the store holding its tombstones.
pub(super) const VERIFIED_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

/// The delay before the first scan for tombstones. A scan walks the whole document, so it must not slow the page's startup.
const START_DELAY_MS: f64 = 3_000.0;

/// The collection state of an open document.
pub(crate) struct Collector {
    /// The earliest time of the next check.
    pub(crate) due_ms: Cell<u64>,
    /// When the store last held every tombstone that is in memory; 0 if unknown.
    pub(crate) verified_ms: Cell<u64>,
    /// The keys of the stored backups, which are the snapshots from before earlier collections.
    pub(crate) backups: RefCell<Vec<Rc<str>>>,
    pub(super) has_custom_transport: Cell<bool>,
    pub(super) running: RefCell<Option<Promise>>,
    start: Option<Timer>,
}

impl Collector {
    /// The timer must start a collection if one is due. A background document closes too soon to need one.
    pub(super) fn new(backups: Backups, is_new: bool, timer: Option<Timer>) -> Self {
        Self {
            due_ms: Cell::new(0),
            verified_ms: Cell::new(if backups.are_needed {
                0
            } else {
                host::now_ms()
            }),
            backups: RefCell::new(backups.keys),
            has_custom_transport: Cell::new(false),
            running: RefCell::default(),
            start: timer.filter(|_| !is_new),
        }
    }

    /// Plans the first collection of a document that has been opened.
    pub(crate) fn start(&self) {
        self.start.iter().for_each(|it| it.set(START_DELAY_MS));
    }

    pub(super) fn stop(&self) {
        self.start.iter().for_each(Timer::cancel);
    }

    /// Records that the app exchanges deltas itself. It cannot fetch missing tombstones, so without a relay none are collected.
    pub(crate) fn note_custom_transport(&self) {
        if !self.has_custom_transport.replace(true) {
            self.due_ms.set(0);
        }
    }

    /// Whether the next delta must be stored with a snapshot, because another tab may have collected tombstones that the delta
    /// references.
    pub(crate) fn needs_snapshot(&self) -> bool {
        host::now_ms().abs_diff(self.verified_ms.get()) > VERIFIED_MS
    }
}
