//! The two halves of an operation on a history: reading it with the document's new changes, and thinning and writing it.

use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, Timeline};
use driftwood_sync::{DocumentName, PurgeId, deletion, expiry};

use super::error::Result;
use super::limits::{self, Source};
use super::shelf::Head;
use super::{Cut, History, Loaded, discard};
use crate::builds::kept::{Merged, State};

impl History {
    /// Reads the history. With a time, it also records the document's new changes.
    pub(super) fn load(
        &self,
        name: &DocumentName,
        cut: Cut,
        time_ms: Option<u64>,
    ) -> Result<Loaded> {
        let id = PurgeId::of(name);
        let version = self.version(name)?;
        if deletion::is_discarded(&version) {
            self.shelf.remove(id)?;
        }
        if version.is_empty() || deletion::is_discarded(&version) {
            return Ok(Loaded::default());
        }
        let (ticket, head) = self.shelf.head(id)?;
        let history_bytes = head.as_ref().map_or(0, |it| it.decoded_bytes);
        let is_current = head.as_ref().map(|it| it.newest) == Some(version.digest());
        let source = if is_current || time_ms.is_none() {
            Source::empty(limits::reserve(&self.builds, history_bytes)?)
        } else {
            Source::load((&*self.store, &self.builds), name, history_bytes)?
        };
        let (mut log, mut present) = (source.log, source.kept);
        let stored = self.shelf.read(id)?.map(|it| Head::decode(&it));
        let (stored_head, timeline) = stored.transpose()?.unzip();
        let mut timeline = timeline.unwrap_or_default();
        if present.is_some() {
            log = self.store.load_since(name, &timeline.version())?;
        }
        let is_reused =
            !timeline.versions().is_empty() && discard::is_in(&log, &timeline.version());
        if is_reused {
            timeline = Timeline::default();
        }
        let recorded = timeline.version();
        self.refills.note(name, &recorded, &version);
        let is_new =
            |record: &[u8]| Delta::span(record).map_or(true, |it| !recorded.includes(&it.1));
        let is_needed = |record: &Arc<[u8]>| {
            (cut != Cut::IfErased || Delta::is_erasing(record)) && is_new(record)
        };
        let is_extended = is_reused || log.iter().rev().any(is_needed);
        let mut loaded = Loaded {
            timeline,
            stopped: None,
            ticket,
            is_changed: is_extended,
            is_extended,
            newest: None,
            _reservation: Some(source.reservation),
        };
        if let Some(time_ms) = time_ms.filter(|_| is_extended) {
            let merge = || limits::merge(name, &source.state.map_or(log, |it| vec![it]));
            let doc = present.map_or_else(merge, Ok)?;
            let checksum = stored_head.map(|it| it.checksum);
            present = self.record(name, (&mut loaded, checksum), doc, time_ms)?;
        }
        if let Some(doc) = present {
            let decoded_bytes = source.decoded_bytes;
            let merged = Merged { doc, decoded_bytes };
            self.builds.kept.put(name, State::Present, merged);
        }
        if cut.ends_version() {
            let schedule = self.settings.schedule.checksum();
            loaded.is_changed |= head.is_some_and(|it| {
                it.due_ms <= self.calendar.certain_ms() || it.schedule != schedule
            });
            loaded.timeline.close();
        }
        Ok(loaded)
    }

    /// Adds the document's state to a history that is stored with this checksum. Returns the document if it is unchanged.
    fn record(
        &self,
        name: &DocumentName,
        (loaded, checksum): (&mut Loaded, Option<u32>),
        mut doc: Doc,
        time_ms: u64,
    ) -> Result<Option<Doc>> {
        let timeline = &mut loaded.timeline;
        let recorded = timeline.version();
        // The first version removes nothing, so it needs no deltas.
        let news = if recorded.is_empty() {
            Vec::new()
        } else {
            self.store.load_since(name, &recorded)?
        };
        // A version must hold no change that a crash could still take from the document.
        self.store.flush()?;
        let newest = checksum.and_then(|it| self.builds.kept.take(name, State::Recorded(it)));
        // A duplicate recovery may hold content that users have erased from the other one. Clients are about to delete it.
        let duplicates = expiry::duplicates(doc.version());
        if duplicates.is_empty() && timeline.can_append(&doc) {
            let newest = newest.map(|it| it.doc);
            loaded.newest = Some(timeline.append((newest, &doc), &news, time_ms)?);
            return Ok(Some(doc));
        }
        drop(newest);
        if !duplicates.is_empty() {
            doc.drop_dots(&duplicates);
        }
        *timeline = std::mem::take(timeline).record(doc, &news, time_ms)?;
        Ok(None)
    }

    /// Thins a history and writes it. Returns `false` if another relay was faster.
    pub(super) fn store(&self, name: &DocumentName, loaded: &mut Loaded) -> Result<bool> {
        let (schedule, now_ms) = (&self.settings.schedule, self.calendar.certain_ms());
        let (times, mut bytes_max) = (loaded.times(), self.bytes_max);
        let own = schedule.keeps(&times, now_ms);
        let mut keep = own.clone();
        let others = self.shelf.rules_of_relays()?;
        for other in others.iter().filter(|it| it.history.covers(name)) {
            let theirs = other.history.schedule.keeps(&times, now_ms);
            keep.iter_mut().zip(theirs).for_each(|(a, b)| *a |= b);
            bytes_max = bytes_max.max(other.document_bytes);
        }
        let awaits_others = keep != own;
        for (keep, version) in keep.iter_mut().zip(loaded.timeline.versions()) {
            *keep |= version.label.is_some();
        }
        // An open version is not listed yet, so it cannot take the place of the newest one that is.
        if let [.., newest_listed, _] = &mut keep[..] {
            *newest_listed |= loaded.timeline.is_open();
        }
        loaded.retain(&keep)?;
        if loaded.is_extended {
            limits::admit(loaded, &self.builds, bytes_max, now_ms)?;
        }
        let due_ms = if loaded.timeline.is_open() || awaits_others {
            0
        } else {
            schedule.next_change_ms(&loaded.times(), now_ms)
        };
        let bytes = Head::encode(name, &loaded.timeline, due_ms, schedule.checksum());
        if !self.shelf.write(name, loaded.ticket, &bytes)? {
            return Ok(false);
        }
        if let Some(doc) = loaded.newest.take().filter(|_| !loaded.timeline.is_open()) {
            let (head, _) = Head::split(&bytes)?;
            let (state, decoded_bytes) = (State::Recorded(head.checksum), head.decoded_bytes);
            let merged = Merged { doc, decoded_bytes };
            self.builds.kept.put(name, state, merged);
        }
        Ok(true)
    }
}
