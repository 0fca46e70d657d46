//! The removal log, which keeps other tabs from storing a destroyed, wiped or discarded copy again.
//!
//! A removal deletes the records and appends a log entry in one transaction. Every write is fenced: it checks
//! the key of the next entry that its tab has not seen ([`crate::storage::fence`]). If that entry exists, the write aborts, and the
//! tab applies the log before it retries. This holds for frozen tabs too, which miss broadcasts.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::driver::{self, Removal as _, RemovalKind};
use driftwood_sync::DocumentName;
use js_sys::Array;
use serde::Serialize;
use wasm_bindgen::JsValue;
use web_sys::IdbKeyRange;

use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::fields::{FromJs, field};
use crate::platform::host;
use crate::storage::database::{Database, Operation, between, prefix};
use crate::storage::layout;

const SECTION: &str = "removed";

/// One entry of the removal log: the stored copies that were deleted together.
#[derive(Clone, Default, Serialize)]
pub(crate) struct Removal {
    /// Whether the whole namespace was wiped.
    all: bool,
    /// Hashes of owner and name, so that the log does not keep the names of deleted documents.
    copies: Vec<String>,
    /// Whether open copies restart from the relay's state instead of closing.
    is_discard: bool,
}

impl FromJs for Removal {
    fn from_js(entry: &JsValue) -> Option<Self> {
        Some(Self {
            all: field(entry, "all")?,
            copies: field(entry, "copies")?,
            is_discard: field(entry, "is_discard")?,
        })
    }
}

impl driver::Removal for Removal {
    fn kind(&self) -> RemovalKind {
        match (self.all, self.is_discard) {
            (true, _) => RemovalKind::Wipe,
            (false, true) => RemovalKind::DiscardUnsent,
            (false, false) => RemovalKind::Destroy,
        }
    }

    fn covers(&self, name: &DocumentName, owner: Option<&str>) -> bool {
        self.all || self.copies.contains(&copy_hash(name, owner))
    }
}

impl Removal {
    pub(crate) fn everything() -> Self {
        Self {
            all: true,
            ..Self::default()
        }
    }

    /// The removal of a user's copy and the guest copy of a document.
    pub(crate) fn of(name: &DocumentName, user: Option<&str>, is_discard: bool) -> Self {
        let copies = layout::visible_to(user).map(|owner| copy_hash(name, owner));
        Self {
            all: false,
            copies: copies.collect(),
            is_discard,
        }
    }

    /// The removal of one owner's copies.
    pub(crate) fn of_owner(names: &[DocumentName], owner: &str) -> Self {
        Self {
            copies: names.iter().map(|it| copy_hash(it, Some(owner))).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn is_wipe(&self) -> bool {
        self.all
    }

    /// The index and the entry in a row, if the row belongs to the log.
    #[allow(clippy::cast_sign_loss, reason = "indexes start at 0")]
    pub(crate) fn from_row((key, value): &(JsValue, JsValue)) -> Option<(usize, Self)> {
        let key = Array::from(key);
        let index = key.get(1).as_f64().filter(|_| key.get(0) == SECTION)?;
        let removal = Self::from_js(value).unwrap_or_default();
        Some((index as usize, removal))
    }

    /// Deletes the records of `copy`, or all records if there is none, and appends this entry to the log.
    pub(crate) async fn execute(
        &self,
        database: &Database,
        copy: Option<(&DocumentName, Option<&str>)>,
    ) -> Result<(), Failure> {
        self.delete(database, ranges(copy)?, false).await.map(drop)
    }

    /// Deletes some ranges, and appends this entry to the log.
    ///
    /// With `keeps_unsent`, the same transaction first reads the outboxes. If they list any covered copies, it writes nothing, and
    /// the result is their names.
    pub(crate) async fn delete(
        &self,
        database: &Database,
        ranges: Vec<IdbKeyRange>,
        keeps_unsent: bool,
    ) -> Result<Vec<String>, Failure> {
        let deletes: Vec<Operation> = ranges.into_iter().map(|it| (it.into(), None)).collect();
        let write = |is_logged| self.write(database, deletes.clone(), keeps_unsent, is_logged);
        match write(true).await {
            Err(failure) if failure.code == "STORAGE_FULL" => {
                // The disk is full. Deleting the records needs no quota, so do that first to make room for the log entry.
                write(false).await?;
                write(true).await
            }
            result => result,
        }
    }

    async fn write(
        &self,
        database: &Database,
        deletes: Vec<Operation>,
        keeps_unsent: bool,
        is_logged: bool,
    ) -> Result<Vec<String>, Failure> {
        let mut ranges = vec![range_from(0)?];
        if keeps_unsent {
            ranges.append(&mut layout::outbox_ranges_of_all()?);
        }
        let (removal, unsent) = (self.clone(), Rc::new(RefCell::new(Vec::new())));
        let result = unsent.clone();
        let queued = database.update(&ranges, move |rows| {
            let mut unsent = unsent.borrow_mut();
            unsent.clear();
            for (name, owner) in layout::outbox_copies(&rows) {
                if removal.covers(&name, owner.as_deref()) {
                    unsent.push(name.as_str().to_owned());
                }
            }
            if !unsent.is_empty() {
                return Vec::new();
            }
            let mut operations = deletes.clone();
            if is_logged {
                let index = rows.iter().filter_map(Self::from_row).count();
                operations.push((key(index), Some(convert::serialize(&removal))));
            }
            operations
        });
        queued.complete().await?;
        Ok(result.take())
    }
}

/// The keys of a user's copy and the guest copy of a document, or without one all keys but the log's.
pub(crate) fn ranges(
    copy: Option<(&DocumentName, Option<&str>)>,
) -> Result<Vec<IdbKeyRange>, Failure> {
    let mut ranges = Vec::new();
    if let Some((name, user)) = copy {
        ranges.push(prefix(&[layout::PACKS])?);
        for owner in layout::visible_to(user) {
            ranges.extend(layout::all_ranges(owner, name)?);
        }
    } else {
        ranges.push(between(&Array::new(), &Array::of1(&SECTION.into()))?);
        ranges.push(between(&end(), &Array::of1(&Array::new()))?);
    }
    Ok(ranges)
}

pub(crate) fn key(index: usize) -> JsValue {
    Array::of2(&SECTION.into(), &(index as f64).into()).into()
}

/// The keys of the entries from `index` on.
pub(crate) fn range_from(index: usize) -> Result<IdbKeyRange, Failure> {
    between(&key(index), &end())
}

fn end() -> Array {
    Array::of2(&SECTION.into(), &Array::new())
}

fn copy_hash(name: &DocumentName, owner: Option<&str>) -> String {
    host::fingerprint(&[owner.unwrap_or_default(), name.as_str()])
}
