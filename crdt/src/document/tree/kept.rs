//! What containers were saved as, until they change.

use std::sync::{Arc, Mutex, PoisonError};

use super::map_pages::MapPages;
use super::ContainerId;
use crate::container::Page;

/// Pages by container, as of the last time that the document was saved.
#[derive(Default, Debug)]
pub(super) struct Kept(Mutex<Pages>);

#[derive(Clone, Default, Debug)]
struct Pages {
    /// Those of texts and lists, which have one each.
    lone: Vec<(ContainerId, Arc<Page>)>,
    /// The container that was written to last, of which there is none: mostly it is the next one too.
    written: Option<ContainerId>,
    /// Those of maps tell by themselves what changed.
    maps: Vec<(ContainerId, MapPages)>,
}

impl Clone for Kept {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.with(|pages| pages.clone())))
    }
}

impl Kept {
    fn with<T>(&self, call: impl FnOnce(&mut Pages) -> T) -> T {
        // Nothing here can be half done.
        call(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn get(&self, id: ContainerId) -> Option<Arc<Page>> {
        self.with(|kept| {
            let mut pages = kept.lone.iter();
            let (_, page) = pages.find(|(other, _)| *other == id)?;
            Some(page.clone())
        })
    }

    /// Remembers the page of a container of which none is here.
    pub(super) fn add(&self, id: ContainerId, page: &Arc<Page>) {
        self.with(|kept| {
            kept.written = None;
            kept.lone.push((id, page.clone()));
        });
    }

    /// Looks at the pages of a map, which may be none, and changes them.
    pub(super) fn of_map<T>(&self, id: ContainerId, call: impl FnOnce(&mut MapPages) -> T) -> T {
        self.with(|kept| {
            let place = kept.maps.iter().position(|(other, _)| *other == id);
            let place = place.unwrap_or_else(|| {
                kept.maps.push((id, MapPages::default()));
                kept.maps.len() - 1
            });
            call(&mut kept.maps[place].1)
        })
    }

    /// Forgets a container.
    pub(super) fn let_go(&mut self, id: ContainerId) {
        self.forget(id);
        self.with(|kept| kept.maps.retain(|(other, _)| *other != id));
    }

    /// Whether [`Self::forget`] has nothing to do.
    #[inline]
    pub(super) fn has_forgotten(&mut self, id: ContainerId) -> bool {
        let kept = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        kept.written == Some(id)
    }

    /// Notes that a container may be changed now.
    pub(super) fn forget(&mut self, id: ContainerId) {
        let kept = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if kept.written != Some(id) {
            kept.forget(id);
        }
    }
}

impl Pages {
    #[inline(never)]
    fn forget(&mut self, id: ContainerId) {
        self.lone.retain(|(other, _)| *other != id);
        self.written = Some(id);
    }
}
