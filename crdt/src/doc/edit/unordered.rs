//! Editing maps, sets and counters.

use super::NodeEdit;
use super::deletion::Doomed;
use super::list::ListEdit;
use super::text::TextEdit;
use super::tree::TreeEdit;
use crate::container::{Body, ChangeKind, MapBody, SavedItem};
use crate::model::{DotRun, DotSet, EditError, Kind, Value};
use crate::state::{RemovedContent, check_key};
use crate::types::{MapItem, Tally};

/// An editor for a map.
#[derive(Debug)]
pub struct MapEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl MapEdit<'_> {
    /// Sets `key` to `value`, replacing any values and containers at that key. It changes nothing if the key holds only
    /// that value.
    ///
    /// # Errors
    /// [`EditError::Limit`] if the write exceeds a limit, [`EditError::Deleted`] if the container is inside a deleted element, or
    /// [`EditError::OtherKind`] if it would be created beside one of another kind. A failed write changes nothing.
    pub fn set(&mut self, key: &str, value: impl Into<Value>) -> Result<(), EditError> {
        let value = value.into();
        value.check()?;
        check_key(key)?;
        let containers = &self.0.state.containers;
        let map = containers
            .map_body(self.0.at)
            .expect("the container is a map");
        let (found, values) = map.values.find(key);
        let is_equal = matches!(values, [only] if only.value == value);
        // A transaction usually overwrites one value, which it can save without looking it up again.
        let is_plain = self.0.state.rollback.is_some() && self.0.state.record.is_none();
        let replaced = match values {
            [only] if is_plain && map.children.is_empty() => Some(MapItem {
                key: key.into(),
                sibling: only.clone(),
            }),
            _ => None,
        };
        let mut doomed = Doomed::default();
        if containers.has_children(self.0.at) && !containers.standing_at(self.0.at, key).is_empty()
        {
            self.0.check_writable()?;
            doomed = self.0.doom(key, &|_| true);
        } else if is_equal {
            return self.0.check_writable();
        }
        match (replaced, &mut self.0.state.rollback) {
            (Some(item), Some(log)) => log.push(self.0.at, SavedItem::Value(item)),
            _ => self.0.record_removal(|body| dots_at(body, key)),
        }
        let changes = self.0.changes_at(self.0.at, key);
        let by = self.0.write_made(
            |body, change| {
                let map = self::map(body);
                let by = map.values.write(found, key, value, change);
                change.mark_overwritten(by);
                change.made = Some(DotRun { start: by, len: 1 });
                if !map.children.is_empty() {
                    change.removed(by, map.take_marks(key));
                }
                Ok(by)
            },
            |_| changes,
        )?;
        self.0.bury(key, doomed, by);
        Ok(())
    }

    /// Leaves this map out of the edit's change events, for a caller that knows which keys it writes.
    #[doc(hidden)]
    pub fn omit_events(&mut self) {
        self.0.events.omitted = self.0.at;
    }

    /// Deletes a key with its contents, and returns whether it existed. Concurrent edits inside a container at that key are hidden.
    ///
    /// # Errors
    /// See [`Self::set`].
    pub fn delete(&mut self, key: &str) -> Result<bool, EditError> {
        self.0.check_writable()?;
        if self.0.state.containers.visible_at(self.0.at, key).is_none() {
            return Ok(false);
        }
        let doomed = self.0.doom(key, &|_| true);
        let dots = dots_at(&self.0.state.get(self.0.at).body, key);
        self.0.record_deletion(&dots);
        let changes = self.0.changes_at(self.0.at, key);
        let by = self.0.write(|body, change| {
            let by = change.dot();
            change.removed(by, map(body).values.take(key));
            change.removed(by, map(body).take_marks(key));
            Ok((by, changes))
        })?;
        self.0.bury(key, doomed, by);
        Ok(true)
    }

    /// Returns the container at `key`. The first write to the container creates it.
    pub fn child(&mut self, key: &str, kind: Kind) -> NodeEdit<'_> {
        self.0.child(key.into(), kind)
    }

    /// Creates an empty container at `key` unless it exists.
    ///
    /// # Errors
    /// See [`Self::set`].
    pub fn create(&mut self, key: &str, kind: Kind) -> Result<(), EditError> {
        self.0.child(key.into(), kind).create()
    }

    /// Returns the map at `key`.
    pub fn map(&mut self, key: &str) -> MapEdit<'_> {
        MapEdit(self.child(key, Kind::Map))
    }

    /// Returns the list at `key`.
    pub fn list(&mut self, key: &str) -> ListEdit<'_> {
        ListEdit(self.child(key, Kind::List))
    }

    /// Returns the text at `key`.
    pub fn text(&mut self, key: &str) -> TextEdit<'_> {
        TextEdit(self.child(key, Kind::Text))
    }

    /// Returns the set at `key`.
    pub fn set_at(&mut self, key: &str) -> SetEdit<'_> {
        SetEdit(self.child(key, Kind::Set))
    }

    /// Returns the tree at `key`.
    pub fn tree(&mut self, key: &str) -> TreeEdit<'_> {
        TreeEdit(self.child(key, Kind::Tree))
    }

    /// Returns the counter at `key`.
    pub fn counter(&mut self, key: &str) -> CounterEdit<'_> {
        CounterEdit(self.child(key, Kind::Counter))
    }
}

/// Returns the dots of all plain values and child container entries at `key`.
fn dots_at(body: &Body, key: &str) -> DotSet {
    match body {
        Body::Map(map) => map.dots_at(key).collect(),
        _ => DotSet::new(),
    }
}

fn map(body: &mut Body) -> &mut MapBody {
    match body {
        Body::Map(map) => map,
        _ => unreachable!("the container is a map"),
    }
}

/// An editor for a set.
#[derive(Debug)]
pub struct SetEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl SetEdit<'_> {
    /// Adds a value. It changes nothing if the value is present.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn add(&mut self, value: impl Into<Value>) -> Result<(), EditError> {
        let value = value.into();
        value.check()?;
        if matches!(&self.0.state.get(self.0.at).body, Body::Set(set) if set.has(&value)) {
            return self.0.check_writable();
        }
        self.0.write(|body, change| {
            let Body::Set(set) = body else {
                unreachable!("the container is a set")
            };
            let start = set.add(value, change);
            change.made = Some(DotRun { start, len: 1 });
            Ok(((), ChangeKind::Set))
        })
    }

    /// Removes a value and returns whether it was present.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn delete(&mut self, value: &Value) -> Result<bool, EditError> {
        let Body::Set(set) = &self.0.state.get(self.0.at).body else {
            return Ok(false);
        };
        if !set.has(value) {
            return Ok(false);
        }
        self.0.check_writable()?;
        let dots = dots_of(&self.0.state.get(self.0.at).body, value);
        self.0.record_deletion(&dots);
        self.0.write(|body, change| {
            let Body::Set(set) = body else {
                unreachable!("the container is a set")
            };
            Ok((set.delete(value, change), ChangeKind::Set))
        })
    }
}

fn dots_of(body: &Body, value: &Value) -> DotSet {
    match body {
        Body::Set(set) => set.elements().dots_at(value).collect(),
        _ => DotSet::new(),
    }
}

/// An editor for a counter.
#[derive(Debug)]
pub struct CounterEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl NodeEdit<'_> {
    /// Stores this replica's previous totals for a rollback, and with the added amount for undo.
    fn record_addition(&mut self, added: i64, own: impl Fn(&Body) -> Option<Tally>) {
        self.state.log_tallies(self.at, self.change.replica());
        if let Some(record) = &mut self.state.record {
            let own = own(&self.state.containers.get(self.at).body);
            let tallies = own.into_iter().collect();
            record.lost = RemovedContent::Counter { tallies, added };
        }
    }
}

impl CounterEdit<'_> {
    /// Adds a number, which may be negative. Adding 0 only creates the counter.
    ///
    /// # Errors
    /// [`EditError::Limit`] if this replica's total would exceed
    /// [`COUNTER_MAX`](crate::limits::COUNTER_MAX). See also [`MapEdit::set`].
    pub fn add(&mut self, by: i64) -> Result<(), EditError> {
        if by == 0 && self.0.is_found() {
            return self.0.check_writable();
        }
        let replica = self.0.change.replica();
        let own = |body: &Body| match body {
            Body::Counter(counter) => counter.tally_of(replica),
            _ => None,
        };
        self.0.record_addition(by, own);
        self.0.write_made(
            |body, change| {
                let Body::Counter(counter) = body else {
                    unreachable!("the container is a counter")
                };
                let start = counter.add(by, change)?;
                change.made = Some(DotRun { start, len: 1 });
                Ok(())
            },
            |()| ChangeKind::Counter,
        )
    }
}
