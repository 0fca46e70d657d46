//! Groups the reads of stored copies, so that documents which are opened together share a transaction.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_sync::DocumentName;
use driftwood_sync::encryption::is_reserved;
use js_sys::{Function, Promise, Uint8Array};
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::Owner;
use crate::storage::database::Rows;
use crate::storage::layout::{self, StoredCopy, part};
use crate::storage::store::Store;
use crate::util::sorted_map::SortedMap;

/// The most documents in one transaction. They are all decoded in the task in which it completes.
const DOCUMENTS_MAX: usize = 32;
/// Once a group has delivered this many bytes, each of its other documents is read again alone, and so decoded in its own task.
const TASK_BYTES_MAX: u32 = 128 << 10;
/// The most transactions at a time. With two, the database reads one group while the page decodes the other.
const TRANSACTIONS_MAX: u32 = 2;
/// Reading this many unwanted rows costs as much as the requests for one document's outbox entries.
const ROWS_PER_REQUEST: usize = 8;

struct Request {
    name: DocumentName,
    owner: Owner,
    result: Rc<Cell<Result<Rows, Failure>>>,
    resolve: Function,
    is_alone: bool,
}

/// The reads of one store that wait for a transaction.
#[derive(Default)]
pub(super) struct CopyReads {
    waiting: RefCell<Vec<Request>>,
    running: Cell<u32>,
    /// The unwanted rows that reads of a whole span of the outbox have returned, less those that later groups have made up for.
    wasted_rows: Cell<usize>,
}

/// Reads an owner's copy after its queued writes. The content of the guest copy and the rows of the batches are added,
/// and for a reserved name the key history.
pub(crate) async fn read(
    store: &Rc<Store>,
    name: &DocumentName,
    owner: Owner,
) -> Result<Rows, Failure> {
    let (reads, result) = (&store.copy_reads, Rc::new(Cell::new(Ok(Rows::new()))));
    let done = Promise::new(&mut |resolve, _| {
        reads.waiting.borrow_mut().push(Request {
            name: name.clone(),
            owner: owner.clone(),
            result: result.clone(),
            resolve,
            is_alone: false,
        });
    });
    if reads.running.get() < TRANSACTIONS_MAX {
        reads.running.set(reads.running.get() + 1);
        host::spawn(serve(store.clone()));
    }
    // The promise is never rejected.
    let _ = JsFuture::from(done).await;
    result.replace(Ok(Rows::new()))
}

/// Runs one transaction after another, until no read waits.
async fn serve(store: Rc<Store>) {
    let reads = &store.copy_reads;
    loop {
        let mut group: Vec<Request> = Vec::new();
        for request in reads.waiting.take() {
            // Rows are assigned to requests by name, so a name occurs only once in a group.
            let fits = |it: &Request| {
                !(it.is_alone || request.is_alone || it.name == request.name)
                    && it.owner == request.owner
            };
            if group.len() < DOCUMENTS_MAX && group.iter().all(fits) {
                group.push(request);
            } else {
                reads.waiting.borrow_mut().push(request);
            }
        }
        if group.is_empty() {
            return reads.running.set(reads.running.get() - 1);
        }
        let (result, mut bytes) = (read_group(&store, &group).await, 0);
        for (index, mut request) in group.into_iter().enumerate() {
            if bytes > TASK_BYTES_MAX {
                // Keeping the rows for a later task is not safe, because the copy could be removed meanwhile.
                request.is_alone = true;
                reads.waiting.borrow_mut().push(request);
                continue;
            }
            let rows = result.as_ref().map(|rows| rows[index].clone());
            for (_, value) in rows.iter().flatten() {
                bytes += value.dyn_ref().map_or(0, Uint8Array::length);
            }
            request.result.set(rows.map_err(Failure::clone));
            let _ = request.resolve.call0(&JsValue::UNDEFINED);
        }
    }
}

/// Returns the rows of each request.
async fn read_group(store: &Rc<Store>, group: &[Request]) -> Result<Vec<Rows>, Failure> {
    let (owner, wasted) = (group[0].owner.as_deref(), &store.copy_reads.wasted_rows);
    // The outbox is usually almost empty, so one range for the whole group is cheaper than one for each document.
    let reads_span = wasted.get() == 0;
    let mut ranges = layout::batch_ranges(owner)?;
    if group.iter().any(|it| is_reserved(it.name.as_str())) {
        ranges.push(layout::key_history_range()?);
    }
    let (mut first, mut last) = (&group[0].name, &group[0].name);
    for Request { name, .. } in group {
        ranges.append(&mut StoredCopy::ranges_without_outbox(owner, name)?);
        if owner.is_some() {
            ranges.append(&mut StoredCopy::content_ranges(None, name)?);
        }
        if !reads_span {
            ranges.push(layout::outbox_range(owner, name, name)?);
        } else if precedes(name, first) {
            first = name;
        } else if precedes(last, name) {
            last = name;
        }
    }
    if reads_span {
        ranges.push(layout::outbox_range(owner, first, last)?);
    }
    if group.iter().any(|it| store.has_queued(&it.name)) {
        store.commit_before_reading();
    }
    let (mut rows, mut unwanted) = (vec![Rows::new(); group.len()], 0);
    for row in store.read_rows(ranges).await? {
        let (section, name) = (part(&row.0, 0), part(&row.0, 1));
        if section == layout::KEY_HISTORY || layout::is_batch(&section) {
            for own in &mut rows {
                own.push(row.clone());
            }
        } else if let Some(index) = group.iter().position(|it| it.name.as_str() == name) {
            rows[index].push(row);
        } else {
            unwanted += 1;
        }
    }
    wasted.set((wasted.get() + unwanted).saturating_sub(ROWS_PER_REQUEST * group.len()));
    Ok(rows)
}

/// IndexedDB orders names by their UTF-16 code units.
fn precedes(a: &DocumentName, b: &DocumentName) -> bool {
    a.as_str().encode_utf16().lt(b.as_str().encode_utf16())
}

/// Reads an owner's copies after the queued writes, with one range of keys for each run of names.
pub(crate) async fn read_all(
    store: &Rc<Store>,
    runs: &[Vec<DocumentName>],
    owner: Owner,
) -> Result<Vec<(DocumentName, StoredCopy)>, Failure> {
    let mut ranges = layout::batch_ranges(owner.as_deref())?;
    let mut found = SortedMap::<String, (&DocumentName, Rows)>::new();
    for run in runs {
        let (mut first, mut last) = (&run[0], &run[0]);
        for name in run {
            found.insert(name.as_str().to_owned(), (name, Rows::new()));
            first = if precedes(name, first) { name } else { first };
            last = if precedes(last, name) { name } else { last };
        }
        ranges.append(&mut StoredCopy::span_ranges(owner.as_deref(), first, last)?);
    }
    store.commit_before_reading();
    let rows = store.read_rows(ranges).await?;
    let batches = layout::batches(&rows);
    for row in rows {
        if let Some((_, own)) = found.get_mut(&part(&row.0, 1)) {
            own.push(row);
        }
    }
    let copy = |(_, (name, rows)): (_, (&DocumentName, Rows))| {
        let copy = StoredCopy::from_rows(owner.clone(), &rows);
        (name.clone(), copy.with_batches(name, &batches))
    };
    Ok(found.into_iter().map(copy).collect())
}
