//! The timer queue, with at most one deadline per alarm.

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::ids::{DocumentKey, LinkId};
use crate::base::time::Time;

/// Identifies what a timer is for, such as a link or a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Alarm {
    Link(LinkId),
    Document(DocumentKey),
    Reassembly,
    Listing(LinkId),
    Downloads,
    Poll,
}

/// Alarms in deadline order. Handlers check what is due and rearm, so an early alarm is harmless, and an
/// alarm need not be rescheduled for every message.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    queue: BTreeSet<(Time, Alarm)>,
    times: BTreeMap<Alarm, Time>,
}

impl Timers {
    /// Sets, moves or, with `None`, removes an alarm. O(log alarms).
    pub(crate) fn set(&mut self, alarm: Alarm, time: Option<Time>) {
        if let Some(old) = self.times.remove(&alarm) {
            self.queue.remove(&(old, alarm));
        }
        if let Some(time) = time {
            self.times.insert(alarm, time);
            self.queue.insert((time, alarm));
        }
    }

    /// Removes and returns the earliest due alarm.
    pub(crate) fn pop_due(&mut self, now: Time) -> Option<Alarm> {
        let &(time, alarm) = self.queue.first()?;
        if time > now {
            return None;
        }
        self.set(alarm, None);
        Some(alarm)
    }

    pub(crate) fn next(&self) -> Option<Time> {
        self.queue.first().map(|&(time, _)| time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn due_alarms_fire_once_in_deadline_order() {
        let mut timers = Timers::default();
        let (a, b) = (Alarm::Link(LinkId(1)), Alarm::Document(1));
        timers.set(a, Some(Time::from_millis(30)));
        timers.set(b, Some(Time::from_millis(20)));
        timers.set(a, Some(Time::from_millis(10)));
        assert_eq!(timers.next(), Some(Time::from_millis(10)));
        assert_eq!(timers.pop_due(Time::from_millis(15)), Some(a));
        assert_eq!(timers.pop_due(Time::from_millis(15)), None);
        timers.set(b, None);
        assert_eq!(timers.next(), None);
    }
}
