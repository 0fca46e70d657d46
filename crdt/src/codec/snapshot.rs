//! A saved document: a checksum, and the delta from nothing to all; and how what is large stands by itself in such a delta.

use std::sync::Arc;

use super::delta::read_beside;
use super::packed::{self, FREE};
use super::varint::{DecodeError, Reader, Writer};
use super::{map_page, page};
use crate::checksum::crc32;
use crate::container::cell::Cells;
use crate::container::{BodyItems, Page, PAGE_MIN};
use crate::document::{Key, Place};
use crate::limits::Limit;
use crate::sequence::content::Chars;
use crate::{limits, Delta, DotRun, Kind, LoadError, ReplicaId, Stamp, VersionVector};

/// The format of a document that is its state and no more.
const FORMAT: u8 = 1;
/// The newest one: what was removed after some version stands before the state.
const FORMAT_REMOVALS: u8 = 2;
const MAGIC: &[u8; 4] = b"DWD\x1a";

/// The first byte of a delta from nothing that has pages.
const PAGED: u8 = 0x20;
/// The fewest bytes of a page.
const PAGE_BYTES: usize = PAGE_MIN / 256;

/// What was read beside the delta of a container, by its number there.
pub(crate) struct Paged {
    pub(crate) container: u32,
    pub(crate) apart: Apart,
}

/// A large text or list, with where its elements are, or the values of a large map.
pub(crate) enum Apart {
    Text(Page, Chars, Vec<DotRun>),
    List(Page, Cells, Vec<DotRun>),
    Map(map_page::Values),
}

impl Apart {
    /// The greatest stamp of a replica.
    pub(crate) fn max_stamp(&self, of: ReplicaId) -> Option<Stamp> {
        match self {
            Self::Map(values) => values.max_stamp(of),
            Self::Text(..) | Self::List(..) => None,
        }
    }
}

/// The same before it is read, whose elements it has, by number.
type Listed<'a> = (u32, Vec<u64>, &'a [u8]);

/// Magic, format, checksum of what follows, a delta of nothing but removals if there is one, and the delta that `write` appends.
pub(crate) fn save(removals: Option<&Delta>, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut saved = Writer::after(MAGIC.to_vec());
    saved.byte(removals.map_or(FORMAT, |_| FORMAT_REMOVALS));
    saved.raw(&[0; 4]);
    let start = saved.len();
    if let Some(removals) = removals {
        saved.bytes(&removals.encode());
    }
    let mut saved = saved.into_vec();
    write(&mut saved);
    let checksum = crc32(&[&saved[start..]]);
    saved[start - 4..start].copy_from_slice(&checksum.to_le_bytes());
    saved
}

/// Appends pages by the numbers of their containers. What follows is the delta that has this head, in which these have nothing.
pub(crate) fn write_pages(out: &mut Vec<u8>, pages: &[(u32, Arc<Page>)], head: &Delta) {
    let size: usize = pages.iter().map(|(_, page)| page.bytes.len()).sum();
    out.reserve(size + size / 8);
    let mut listed = Writer::after(std::mem::take(out));
    listed.byte(PAGED);
    listed.varint(pages.len() as u64);
    let mut free = FREE;
    for (container, page) in pages {
        listed.varint(u64::from(*container));
        write_replicas(&mut listed, &page.replicas, head);
        let (bytes, left) = page.within(free);
        listed.bytes(&bytes);
        free = left;
    }
    *out = listed.into_vec();
}

/// Whose elements a page has: of all replicas that made changes it mostly is each.
fn write_replicas(out: &mut Writer, replicas: &[ReplicaId], whole: &Delta) {
    if replicas.len() == whole.to.len() {
        return out.varint(0);
    }
    out.varint(replicas.len() as u64);
    let numbered = (0u64..).zip(whole.to.iter());
    let mut next = 0;
    for (number, _) in numbered.filter(|(_, (replica, _))| replicas.binary_search(replica).is_ok())
    {
        out.varint(number - next);
        next = number + 1;
    }
}

fn read_replicas(input: &mut Reader<'_>) -> Result<Vec<u64>, DecodeError> {
    let mut next = 0;
    input.many_within(limits::REPLICAS_MAX, Limit::Replicas, 1, |input, _| {
        let number = input.varint()?.min(u64::from(u32::MAX)) + next;
        next = number + 1;
        Ok(number)
    })
}

/// A delta, and what stands apart in it.
type Parts = (Delta, Vec<Paged>);

/// Whether these are the bytes of a delta with pages.
pub(crate) fn is_paged(bytes: &[u8]) -> bool {
    bytes.first() == Some(&PAGED)
}

/// Reads a delta with pages, which are of texts alone: whoever gets one may not read others.
pub(crate) fn read_paged(bytes: &[u8]) -> Result<Parts, DecodeError> {
    read_parts(&mut Reader::new(bytes), false)
}

/// The delta of such bytes, in which the pages are missing.
pub(super) fn beside_pages<'a>(input: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    list_pages(input)?;
    Ok(input.rest())
}

/// The delta of a saved document with the pages beside it, and that of its removals.
pub(crate) fn load(saved: &[u8]) -> Result<(Parts, Option<Delta>), LoadError> {
    let rest = saved.strip_prefix(MAGIC).ok_or(LoadError::NotADocument)?;
    let (&format, rest) = rest.split_first().ok_or(LoadError::Damaged)?;
    if format > FORMAT_REMOVALS {
        return Err(LoadError::FormatTooNew {
            found: format,
            newest: FORMAT_REMOVALS,
        });
    }
    if format < FORMAT {
        return Err(LoadError::Damaged);
    }
    let (checksum, rest) = rest.split_at_checked(4).ok_or(LoadError::Damaged)?;
    if crc32(&[rest]).to_le_bytes() != checksum {
        return Err(LoadError::Damaged);
    }
    let mut input = Reader::new(rest);
    let mut removals = None;
    if format == FORMAT_REMOVALS {
        removals = Some(read_beside(input.bytes()?, &[])?);
    }
    let rest = input.rest();
    let parts = if is_paged(rest) {
        read_parts(&mut Reader::new(rest), true)?
    } else {
        (read_beside(rest, &[])?, Vec::new())
    };
    Ok((parts, removals))
}

fn list_pages<'a>(input: &mut Reader<'a>) -> Result<Vec<Listed<'a>>, DecodeError> {
    input.byte()?;
    let max = u32::MAX as usize;
    input.many(
        max,
        "too many snapshot chunks",
        PAGE_BYTES,
        |input, before: &[Listed<'_>]| {
            let container = input.varint()?;
            let last = before.last().map_or(0, |&(last, ..)| last);
            let container = u32::try_from(container).ok();
            // A map has some.
            let container = container.filter(|&next| next > 0 && next >= last);
            let container = container.ok_or_else(|| input.error("snapshot chunks out of order"))?;
            Ok((container, read_replicas(input)?, input.bytes()?))
        },
    )
}

/// `any` says whether there may be pages of lists and maps.
fn read_parts(input: &mut Reader<'_>, any: bool) -> Result<Parts, DecodeError> {
    let listed = list_pages(input)?;
    if listed.is_empty() {
        return Err(input.error("empty snapshot chunk list"));
    }
    let mut containers: Vec<u32> = listed.iter().map(|&(container, ..)| container).collect();
    containers.dedup();
    let whole = read_beside(input.rest(), &containers)?;
    if !whole.from.is_empty() || !whole.removals.is_empty() {
        return Err(input.error("invalid snapshot chunk"));
    }
    let is_twice = |(number, body): &(u32, BodyItems)| {
        let has_values = matches!(body, BodyItems::Map { values, .. } if !values.is_empty());
        has_values && containers.binary_search(number).is_ok()
    };
    if whole.items.bodies.iter().any(is_twice) {
        return Err(input.error("invalid snapshot chunk"));
    }
    // What is in a list or a tree says there whether an element is shown.
    let in_elements = |place: &Place| {
        matches!(place.step.key, Key::Element(_)) && containers.binary_search(&place.parent).is_ok()
    };
    if whole.items.table.iter().any(in_elements) {
        return Err(input.error("invalid snapshot chunk"));
    }
    for &container in &containers {
        if !whole.items.is_in_maps(container) {
            return Err(input.error("invalid snapshot chunk"));
        }
    }
    let replicas: Vec<ReplicaId> = whole.to.iter().map(|(replica, _)| replica).collect();
    let mut free = FREE;
    let mut pages: Vec<Paged> = Vec::with_capacity(containers.len());
    for (container, numbers, bytes) in listed {
        let of = numbers
            .iter()
            .map(|&number| replicas.get(number as usize).copied());
        let of = if numbers.is_empty() {
            Some(replicas.clone())
        } else {
            of.collect()
        };
        let of = of.ok_or_else(|| input.error("unknown replica"))?;
        let before = pages.last_mut().filter(|last| last.container == container);
        let before = before.map(|last| &mut last.apart);
        let (excess, all_inside, apart) = match (whole.items.kind(container), before) {
            (Kind::Map, Some(Apart::Map(values))) if any => {
                let (excess, all_inside) = values.read(of, bytes, &whole.to)?;
                (excess, all_inside, None)
            }
            (Kind::Map, None) if any => {
                let mut values = map_page::Values::default();
                let (excess, all_inside) = values.read(of, bytes, &whole.to)?;
                (excess, all_inside, Some(Apart::Map(values)))
            }
            (_, Some(_)) => return Err(input.error("snapshot chunks out of order")),
            (Kind::List, None) if any => {
                let (page, cells, known) = page::read(of, bytes)?;
                let all_inside = are_inside(&known, &whole.to);
                (
                    page.excess(),
                    all_inside,
                    Some(Apart::List(page, cells, known)),
                )
            }
            (Kind::Text, None) => {
                let (page, chars, known) = page::read(of, bytes)?;
                let all_inside = are_inside(&known, &whole.to);
                (
                    page.excess(),
                    all_inside,
                    Some(Apart::Text(page, chars, known)),
                )
            }
            _ => return Err(input.error("invalid snapshot chunk")),
        };
        if packed::is_packed(bytes) {
            let left = free.checked_sub(excess);
            free = left.ok_or_else(|| input.over_expanded())?;
        }
        if !all_inside {
            return Err(input.error("operation ID outside the delta's range"));
        }
        pages.extend(apart.map(|apart| Paged { container, apart }));
    }
    Ok((whole, pages))
}

/// Whether runs, which are in order of dot, are all in a version.
fn are_inside(mut runs: &[DotRun], version: &VersionVector) -> bool {
    while !runs.is_empty() {
        let (of_one, rest) = runs.split_at(DotRun::count_of_first(runs));
        let last = of_one[of_one.len() - 1];
        if !version.contains(last.start.plus(last.len - 1)) {
            return false;
        }
        runs = rest;
    }
    true
}
