//! Groups the reads of stored copies, so that documents which are opened together share a transaction.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_sync::DocumentName;
use js_sys::{Function, Promise, Uint8Array};
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::storage::database::Rows;
use crate::storage::layout::{self, part, USERS};
use crate::storage::store::Store;

/// The most documents in one transaction. They are all decoded in the task in which it completes.
const DOCUMENTS_MAX: usize = 16;
/// Once a group has delivered this many bytes, each of its other documents is read again alone, and so decoded in its own task.
const TASK_BYTES_MAX: u32 = 128 << 10;
/// The most transactions at a time. With two, the database reads one group while the page decodes the other.
const TRANSACTIONS_MAX: u32 = 2;

struct Request {
    name: DocumentName,
    ranges: Vec<IdbKeyRange>,
    result: Rc<Cell<Result<Rows, Failure>>>,
    resolve: Function,
    is_alone: bool,
}

/// The reads of one store that wait for a transaction.
#[derive(Default)]
pub(super) struct CopyReads {
    waiting: RefCell<Vec<Request>>,
    running: Cell<u32>,
}

/// Reads key ranges of one document, after its queued writes. The rows of [`layout::users_range`] are added.
pub(crate) async fn read(
    store: &Rc<Store>,
    name: &DocumentName,
    mut ranges: Vec<IdbKeyRange>,
) -> Result<Rows, Failure> {
    let (reads, result) = (&store.copy_reads, Rc::new(Cell::new(Ok(Rows::new()))));
    let done = Promise::new(&mut |resolve, _| {
        reads.waiting.borrow_mut().push(Request {
            name: name.clone(),
            ranges: std::mem::take(&mut ranges),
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
            let fits = |it: &Request| !(it.is_alone || request.is_alone || it.name == request.name);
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
    let mut ranges = vec![layout::users_range()?];
    for request in group {
        ranges.extend_from_slice(&request.ranges);
    }
    if group.iter().any(|it| store.has_queued(&it.name)) {
        store.commit_before_reading();
    }
    let mut rows = vec![Rows::new(); group.len()];
    for row in store.read_rows(ranges).await? {
        let (is_common, name) = (part(&row.0, 0) == USERS, part(&row.0, 1));
        for (request, rows) in group.iter().zip(&mut rows) {
            if is_common || request.name.as_str() == name {
                rows.push(row.clone());
            }
        }
    }
    Ok(rows)
}
