//! What a reader is told of elements that came.

use super::content::{Content, Extent};
use super::{event, Patch};

/// Patches of what comes, to which each part is added where it belongs. What comes right after another is told with it.
pub(super) struct PatchBuilder<'a, C: Content> {
    patches: &'a mut Vec<Patch<C>>,
    /// Where the last one that came here ends.
    end: Option<Extent>,
}

impl<'a, C: Content> PatchBuilder<'a, C> {
    pub(super) fn new(patches: &'a mut Vec<Patch<C>>) -> Self {
        Self { patches, end: None }
    }

    /// Tells of a part that is so long and was put there.
    pub(super) fn came(&mut self, at: Extent, len: Extent, view: C::View<'_>) {
        let last = self
            .patches
            .last_mut()
            .and_then(|last| last.inserted.as_mut());
        match last.filter(|_| self.end == Some(at)) {
            Some(event) => C::tell(view, event),
            None => self.patches.push(Patch {
                at,
                deleted: Extent::default(),
                inserted: Some(event::<C>(view)),
            }),
        }
        self.end = Some(at + len);
    }
}
