//! Decides when a relay pushes a subscriber's changed listing entries.
//!
//! Pushes are far apart, so that a document in which a user types is listed only a few times a second. A bulk edit changes each
//! document once, so waiting would save nothing, and its entries are pushed sooner.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;

use crate::base::ids::DocumentName;
use crate::base::time::Time;

/// The least time between two pushes on one link.
const INTERVAL: Duration = Duration::from_millis(250);
/// The same during a bulk edit.
const BULK_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two `Listing` messages, in which the I/O layer can report congestion and serve other links.
const PAGE_INTERVAL: Duration = Duration::from_millis(1);
/// A bulk edit is under way while this many quiet documents change within one [`INTERVAL`].
const BULK_DOCUMENTS: u32 = 16;
/// A document is quiet if it has not changed for one to two times this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The documents that have changed in the current and the previous period of [`QUIET_TIME`].
#[derive(Debug, Default)]
pub(super) struct RecentChanges {
    names: [BTreeSet<DocumentName>; 2],
    period_end: Time,
}

impl RecentChanges {
    /// Records a change, and returns whether the document was quiet before it.
    pub(super) fn note(&mut self, now: Time, name: &DocumentName) -> bool {
        let [current, previous] = &mut self.names;
        if now >= self.period_end {
            *previous = std::mem::take(current);
            if now >= self.period_end + QUIET_TIME {
                previous.clear();
            }
            self.period_end = now + QUIET_TIME;
        }
        current.insert(name.clone()) && !previous.contains(name)
    }
}

/// The timing of one subscriber's pushes.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The earliest time of the next push.
    pub(super) next: Time,
    last: Time,
    /// The quiet documents that have changed since `counted_since`.
    count: u32,
    counted_since: Time,
    bulk_end: Time,
}

impl Pace {
    /// Records that a quiet document has changed.
    pub(super) fn on_quiet_change(&mut self, now: Time) {
        if now >= self.counted_since + INTERVAL {
            (self.count, self.counted_since) = (0, now);
        }
        self.count += 1;
        if self.count >= BULK_DOCUMENTS {
            self.bulk_end = now + INTERVAL;
        }
        if now < self.bulk_end {
            self.next = self.next.min(self.last + BULK_INTERVAL);
        }
    }

    /// Records a push. `has_more` is whether it has left entries for another page.
    pub(super) fn on_push(&mut self, now: Time, has_more: bool) {
        self.last = now;
        self.next = now + if has_more { PAGE_INTERVAL } else { INTERVAL };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one change for each of `names`, 2 ms apart, and returns the longest time for which a push holds back the next.
    fn longest_wait(names: impl Iterator<Item = u32>, after: usize) -> Duration {
        let (mut recent, mut pace) = (RecentChanges::default(), Pace::default());
        let (mut now, mut longest) = (Time::from_millis(10_000), Duration::ZERO);
        for (index, name) in names.enumerate() {
            now = now + Duration::from_millis(2);
            if recent.note(now, &DocumentName::new(&name.to_string()).unwrap()) {
                pace.on_quiet_change(now);
            }
            if now >= pace.next {
                pace.on_push(now, false);
            } else if index >= after {
                longest = longest.max(pace.next.since(pace.last));
            }
        }
        longest
    }

    #[test]
    fn bulk_edit_is_pushed_soon() {
        assert_eq!(longest_wait(0..2_000, 16), BULK_INTERVAL);
    }

    #[test]
    fn many_typists_are_coalesced() {
        assert_eq!(longest_wait((0..2_000).map(|it| it % 100), 300), INTERVAL);
    }
}
