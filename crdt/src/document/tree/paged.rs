//! Texts, lists, and values of maps, that stand by themselves in a saved document.

use std::sync::Arc;

use super::collect::Tabulated;
use super::map_pages::MapPages;
use super::{Container, ContainerId, Noted, Tree};
use crate::codec::{self, Apart, Full, Paged};
use crate::container::cell::CellsView;
use crate::container::{Body, ChangeKind, Entries, ListPart, Page, Said, TextPart};
use crate::container::{TextPatch, PAGE_MIN};
use crate::document::items::Place;
use crate::document::path::Key;
use crate::name::Name;
use crate::sequence::content::Extent;
use crate::{Delta, DotRun, Interval, LwwMap, MergeError, Value, VersionVector};

/// Whether lists and values of maps are written by themselves. In a browser, where what is loaded counts more than what is
/// computed, they are only read so.
const WRITES_ALL: bool = !cfg!(target_arch = "wasm32");

/// The table of containers, what is said of some, and the pages of others, by number.
type Parts<'a> = (Tabulated<Said<'a>>, Vec<(u32, Arc<Page>)>);

impl Tree {
    /// Appends the bytes of the delta from nothing that has this head. Large texts stand apart in it, and lists and maps
    /// too if `any` says so.
    pub(in crate::document) fn encode_anew(&self, head: Delta, any: bool, out: &mut Vec<u8>) {
        let Some(((table, bodies), pages)) = self.paged(head.interval(), any) else {
            return self.encode_with(head, out);
        };
        let rest = Full {
            head: &head,
            table: &table,
            bodies,
        };
        codec::write_pages(out, &pages, rest.head);
        rest.encode_into(out);
    }

    /// All that there is, if some of it is large enough for a page. `any` says whether there may be pages of lists and maps.
    fn paged<'a>(&'a self, all: Interval<'a>, any: bool) -> Option<Parts<'a>> {
        let ids = || 0..self.containers.arena.len() as ContainerId;
        if !ids().any(|id| self.may_have(any, id)) {
            return None;
        }
        let (mut found, mut apart) = (Vec::new(), Vec::new());
        for id in ids() {
            let pages = self.pages_beside(id, any, all);
            if !pages.is_empty() || self.get(id).body.said(all).has(1) {
                found.push(id);
                apart.push(pages);
            }
        }
        let (table, numbers) = self.tabulate(&found);
        let (mut bodies, mut pages) = (Vec::new(), Vec::new());
        for (number, at) in numbers {
            let said = self.said_beside(found[at], !apart[at].is_empty(), all);
            bodies.extend(said.map(|said| (number, said)));
            pages.extend(apart[at].drain(..).map(|page| (number, page)));
        }
        (!pages.is_empty()).then_some(((table, bodies), pages))
    }

    /// Whether a container may have pages, if there may be any but those of texts.
    fn may_have(&self, any: bool, id: ContainerId) -> bool {
        (any || matches!(self.get(id).body, Body::Text(_))) && self.has_pages(id)
    }

    /// The pages of a container, if it has some.
    pub(super) fn pages_beside(
        &self,
        id: ContainerId,
        any: bool,
        all: Interval<'_>,
    ) -> Vec<Arc<Page>> {
        if self.may_have(any, id) {
            self.pages_of(id, all)
        } else {
            Vec::new()
        }
    }

    /// What else is to be said of a container, if it has pages or none.
    pub(super) fn said_beside<'a>(
        &'a self,
        id: ContainerId,
        has_pages: bool,
        all: Interval<'a>,
    ) -> Option<Said<'a>> {
        let said = match &self.get(id).body {
            body if !has_pages => body.said(all),
            Body::Map(map) => Said::Map {
                values: Entries::Items(&[]),
                children: Entries::Stored(&map.children),
            },
            _ => return None,
        };
        said.has(1).then_some(said)
    }

    /// Whether a container may be a large text without marks, a large list of plain values, or a map of many, in nothing but
    /// maps: what is in a list or tree says there whether an element is shown.
    pub(super) fn has_pages(&self, id: ContainerId) -> bool {
        let container = self.get(id);
        let is_large = match &container.body {
            Body::Text(text) => {
                text.extent().chars >= PAGE_MIN && (text.page().is_some() || text.marks.is_empty())
            }
            Body::List(list) => {
                WRITES_ALL
                    && list.len() >= PAGE_MIN
                    && container.children.is_empty()
                    && (list.page().is_some() || list.is_plain())
            }
            Body::Map(map) => WRITES_ALL && MapPages::has_some(&map.values),
            _ => false,
        };
        let in_maps = |container: &Container| {
            let step = container.step.as_ref();
            step.is_none_or(|step| matches!(step.key, Key::Name(_)))
        };
        is_large && self.containers.ancestors(id).all(in_maps)
    }

    fn pages_of(&self, id: ContainerId, all: Interval<'_>) -> Vec<Arc<Page>> {
        match &self.get(id).body {
            Body::Text(text) => {
                let known = text.page().cloned();
                let write = || codec::write_page(&text.chars);
                self.page_of(id, known, write)
            }
            Body::List(list) if WRITES_ALL => {
                let known = list.page().cloned();
                let is_plain = || list.cells.contents().all(CellsView::are_values);
                let write = || codec::write_page(&list.cells);
                self.page_of(id, known, || is_plain().then(write).flatten())
            }
            Body::Map(map) if WRITES_ALL => {
                let renew = |pages: &mut MapPages| pages.renew(&map.values, all.to);
                self.kept.of_map(id, renew)
            }
            _ => Vec::new(),
        }
    }

    /// The page that a sequence came in, that it was last written to, or that is written now.
    fn page_of(
        &self,
        id: ContainerId,
        known: Option<Arc<Page>>,
        write: impl FnOnce() -> Option<Page>,
    ) -> Vec<Arc<Page>> {
        let page = known.or_else(|| self.kept.get(id));
        let page = page.or_else(|| {
            let page = Arc::new(write()?);
            self.kept.add(id, &page);
            Some(page)
        });
        page.into_iter().collect()
    }

    /// Takes in texts, lists and values of maps that nothing is here of but what they are in; `table` has their places.
    pub(in crate::document) fn take_pages(
        &mut self,
        table: &[Place],
        pages: Vec<Paged>,
        version: &VersionVector,
        noted: &mut Noted,
    ) -> Result<(), MergeError> {
        let mut settled = Vec::with_capacity(pages.len());
        for Paged { container, apart } in pages {
            let mut steps = Vec::new();
            let mut number = container;
            while let Some(at) = number.checked_sub(1) {
                steps.push(table[at as usize].step.clone());
                number = table[at as usize].parent;
            }
            steps.reverse();
            let id = self.containers.find_or_name(&steps);
            let (known, live) = match apart {
                Apart::Text(page, chars, known) => {
                    if !noted.is_silent() {
                        let patch = TextPatch {
                            at: Extent::default(),
                            deleted: Extent::default(),
                            inserted: chars.as_str().to_owned(),
                        };
                        self.containers
                            .note(id, ChangeKind::Text(vec![patch]), noted);
                    }
                    let text = TextPart::loaded(page, chars, codec::build_page);
                    let live = text.live_len();
                    *self.body_mut(id) = Body::Text(text);
                    (known, live)
                }
                Apart::List(page, cells, known) => {
                    let list = ListPart::loaded(page, cells, codec::build_page);
                    let live = list.live_len();
                    *self.body_mut(id) = Body::List(list);
                    (known, live)
                }
                Apart::Map(read) => {
                    self.take_values(id, read.map, MapPages::loaded(read.pages, version))
                }
            };
            settled.push((id, known));
            self.count(id, (live, 0), noted);
        }
        if settled.is_empty() {
            return Ok(());
        }
        let twice = self.homes.settle_all(|settle| {
            for (id, known) in &settled {
                settle(known, *id);
            }
        });
        twice.map_or(Ok(()), |dot| Err(MergeError::DotConflict { dot }))
    }

    /// Takes in the values of a map that has none yet; gives their dots, and how many there are.
    fn take_values(
        &mut self,
        id: ContainerId,
        values: LwwMap<Name, Value>,
        kept: MapPages,
    ) -> (Vec<DotRun>, usize) {
        if WRITES_ALL {
            self.kept.of_map(id, |pages| *pages = kept);
        }
        let (runs, live) = (values.dot_runs(), values.live_len());
        if let Body::Map(map) = self.body_mut(id) {
            map.values = values;
        }
        (runs, live)
    }
}
