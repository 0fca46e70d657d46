//! Removes copies that a relay has, to make room.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::Time;

use super::backend::Result;
use super::changes::{Changes, Rewrite};
use super::copy::{self, Head};
use super::inventory;
use super::layout::{self, CopyId, EXPIRED, JOURNALS, USED};
use super::removal::Removal;
use super::store::Store;
use super::view::View;
use crate::driver::Owner;
use crate::driver::io::{Evictable, Evicted};

/// The most copies in one transaction.
const COPIES_MAX: usize = 1_024;

fn choose(
    view: &View<'_>,
    owner: Option<&str>,
    copies: &[Evictable],
    (mut bytes, recent): (u64, Range<Time>),
) -> Evicted {
    let (mut needed, mut times) = (inventory::copies_in_outboxes(view), BTreeMap::new());
    needed.retain(|it| it.owner.is_none() || it.owner.as_deref() == owner);
    for section in [JOURNALS, EXPIRED] {
        let keys = view.keys(layout::section_range(section, owner));
        needed.extend(keys.filter_map(CopyId::of_row));
    }
    for (key, value) in view.rows(layout::section_range(USED, owner)) {
        let millis = value
            .bytes()
            .first_chunk()
            .map_or(0, |it| u64::from_le_bytes(*it));
        times.extend(CopyId::of_row(key).map(|it| (it.name, millis)));
    }
    let mut order = Vec::new();
    for (index, copy) in copies.iter().enumerate() {
        order.push((times.get(&copy.name).copied().unwrap_or(0), index as u64));
    }
    order.sort_unstable();
    let mut evicted = Evicted::default();
    for (millis, index) in order {
        let (copy, used) = (&copies[index as usize], Time::from_millis(millis));
        if bytes == 0 {
            break;
        }
        if evicted.names.len() == COPIES_MAX {
            evicted.has_more = true;
            break;
        }
        let has_guest_copy =
            || owner.is_some() && copy::exists(view, &CopyId::new(None, &copy.name));
        let is_spare = (millis > 0 || !copy.needs_use)
            && !needed.iter().any(|it| it.name == copy.name)
            && Head::read(view, &CopyId::new(owner, &copy.name))
                .version
                .digest()
                == copy.digest
            && !has_guest_copy();
        if is_spare && recent.contains(&used) {
            evicted.has_more = true;
        } else if is_spare {
            bytes = bytes.saturating_sub(copy.bytes);
            evicted.names.push(copy.name.clone());
        }
    }
    evicted
}

impl Store {
    pub(super) fn queue_use(&self, id: &CopyId, time: Time) {
        self.queue_row(id.row(USED), &time.as_millis().to_le_bytes());
    }

    /// See [`Storage::evict`](crate::driver::io::Storage::evict).
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn evict(
        &self,
        owner: Owner,
        copies: Vec<Evictable>,
        limits: (u64, Range<Time>),
    ) -> Result<Evicted> {
        self.commit_before_reading();
        let (entry, evicted) = (self.fence(), Rc::new(RefCell::new(Evicted::default())));
        let result = evicted.clone();
        let written = self.database().update(move |view| {
            if view.row(entry.clone()).is_some() {
                // Another removal came first.
                evicted.replace(Evicted {
                    names: Vec::new(),
                    has_more: true,
                });
                return Ok(Changes::default());
            }
            let (chosen, mut changes) = (
                choose(view, owner.as_deref(), &copies, limits.clone()),
                Changes::default(),
            );
            let ids: Vec<_> = (chosen
                .names
                .iter()
                .map(|it| CopyId::new(owner.as_deref(), it)))
            .collect();
            evicted.replace(chosen);
            for id in &ids {
                changes.delete_rows(id);
                changes.clear_entries(id);
            }
            if !ids.is_empty() {
                let removal = Removal {
                    is_eviction: true,
                    ..Removal::of_copies(&ids)
                };
                changes.set_row(entry.clone(), Some((*removal.encode()).into()));
                changes.rewrite = Rewrite::Removal;
            }
            Ok(changes)
        });
        written.await?;
        // Otherwise this client's next write does that.
        let _ = self.apply_removals().await;
        Ok(result.take())
    }
}
