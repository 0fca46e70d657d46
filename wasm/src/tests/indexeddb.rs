use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::Acks;
use driftwood_client_core::storage::backend::{Key, Range, Write};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::inventory;
use driftwood_client_core::storage::removal::Removal;
use driftwood_client_core::storage::store::{Store, StoreEvent};
use driftwood_crdt::ReplicaId;
use driftwood_sync::DocumentName;
use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_test::wasm_bindgen_test;

use super::{sleep, unique, until};
use crate::platform::host;
use crate::storage::indexeddb::timeout::while_busy;
use crate::storage::opening;

fn delete_database(name: &str) {
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    factory
        .delete_database(name)
        .expect("IndexedDB accepts the request");
}

#[wasm_bindgen_test]
async fn records_are_written_together_and_read_by_prefix() {
    let name = unique("db");
    let db = opening::open(&name).await.expect("opening succeeds");
    let write = async |writes: Vec<Write>| {
        let mut changes = Changes::default();
        for write in writes {
            changes.push(write);
        }
        let written = db.write(&changes, None, Duration::ZERO).await;
        written.expect("the write succeeds");
    };
    let range = Range::under(Key::new(&["rec", "b"]));
    let values = async || -> Vec<Vec<u8>> {
        let values = db.read(|view| {
            let rows = view.rows(range.clone()).iter();
            rows.map(|it| it.1.bytes().into_owned()).collect()
        });
        values.await.expect("the read succeeds")
    };
    let put = |parts: &[&str], value: &str| Write::Put(Key::new(parts), value.as_bytes().into());
    write(vec![
        put(&["rec", "b", "2"], "b2"),
        put(&["rec", "b", "1"], "b1"),
        put(&["rec", "bb", "1"], "no"),
        put(&["rec", "a", "1"], "no"),
        put(&["log", "b"], "no"),
    ])
    .await;
    assert_eq!(values().await, [b"b1", b"b2"]);
    write(vec![Write::Delete(Range::only(Key::new(&[
        "rec", "b", "1",
    ])))])
    .await;
    assert_eq!(values().await, [b"b2"]);
    write(vec![Write::Delete(range.clone())]).await;
    assert!(values().await.is_empty());
    delete_database(&name);
}

/// If hundreds of documents are opened at once, each read waits for the others. That wait must not cause a timeout.
#[wasm_bindgen_test]
async fn a_read_does_not_time_out_while_other_transactions_complete() {
    let count = Rc::new(Cell::new(0));
    let others = count.clone();
    let last = host::promise(async move {
        for _ in 0..60 {
            sleep(10.0).await;
            others.set(others.get() + 1);
        }
        Ok(JsValue::TRUE)
    });
    assert_eq!(while_busy(300.0, &last, &count).await, Ok(JsValue::TRUE));
    let never = Promise::new(&mut |_, _| {});
    let given_up = while_busy(50.0, &never, &count).await;
    assert_eq!(given_up, Err(JsValue::NULL));
}

#[wasm_bindgen_test]
async fn deleting_the_database_closes_an_open_connection() {
    let name = unique("db");
    let db = opening::open(&name).await.expect("opening succeeds");
    delete_database(&name);
    until("the connection is closed", || !db.is_open()).await;
    let written = db.write(&Changes::default(), None, Duration::ZERO);
    assert!(written.await.is_err());
}

#[wasm_bindgen_test]
async fn opening_a_database_with_a_newer_schema_fails() {
    let name = unique("db");
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    let request = factory
        .open_with_u32(&name, 1_000)
        .expect("IndexedDB accepts the request");
    let opened = Rc::new(RefCell::new(false));
    let done = Closure::once_into_js({
        let opened = opened.clone();
        move || *opened.borrow_mut() = true
    });
    request.set_onsuccess(Some(done.unchecked_ref()));
    until("the later schema is created", || *opened.borrow()).await;
    let refused = opening::open(&name).await.err().expect("opening fails");
    assert_eq!(refused.code, "FORMAT_TOO_NEW");
    let db: web_sys::IdbDatabase = request
        .result()
        .expect("the request has succeeded")
        .unchecked_into();
    db.close();
    delete_database(&name);
}

/// Returns a new store, and a list that collects its events as strings.
async fn new_store(name: &str) -> (Rc<Store>, Rc<RefCell<Vec<String>>>) {
    let told = Rc::new(RefCell::new(Vec::new()));
    let database = opening::open(name).await.expect("opening succeeds");
    let store = Store::new(database, {
        let told = told.clone();
        Box::new(move |news| {
            told.borrow_mut().push(match news {
                StoreEvent::Flushed(versions) => {
                    let last = versions
                        .iter()
                        .flat_map(|it| it.1.iter())
                        .map(|(_, seq)| seq)
                        .max();
                    format!("flushed {}", last.unwrap_or(0))
                }
                StoreEvent::Failed(failure) => format!("failed {}", failure.code),
                StoreEvent::Recovered => "recovered".to_owned(),
                StoreEvent::Removed(_) => "removed".to_owned(),
                StoreEvent::Disconnected | StoreEvent::Upgrading => return,
                StoreEvent::Cleared(_) => "cleared".to_owned(),
                StoreEvent::Damaged(_) => "damaged".to_owned(),
                StoreEvent::Emptied => "emptied".to_owned(),
                StoreEvent::Replaced(_) => "replaced".to_owned(),
            });
        })
    });
    (store, told)
}

fn put(store: &Rc<Store>, document: &DocumentName, seq: u64) {
    let to = [(ReplicaId::new(1), seq)].into_iter().collect();
    store.queue(document, |changes| {
        changes.set_metadata(&Acks::default(), 0);
        changes.note_whole();
        changes.put_record(&seq.to_string(), &[1, 2, 3], &to);
    });
}

async fn record_count(store: &Store, document: &DocumentName) -> usize {
    let id = store.copy_of(document);
    let copy = store.database().read(|view| StoredCopy::read(view, &id));
    copy.await.expect("the read succeeds").records.len()
}

#[wasm_bindgen_test]
async fn writes_queued_during_a_transaction_share_the_next_transaction() {
    let name = unique("db");
    let (store, told) = new_store(&name).await;
    let document = DocumentName::new("d").expect("the name is valid");
    for seq in 1..=100 {
        put(&store, &document, seq);
        store.commit();
    }
    assert!(told.borrow().is_empty(), "nothing is durable yet");
    until("all records are written", || store.is_idle()).await;
    assert_eq!(*told.borrow(), ["flushed 1", "flushed 100"]);
    assert_eq!(record_count(&store, &document).await, 100);
    delete_database(&name);
}

#[wasm_bindgen_test]
async fn the_store_reconnects_and_reports_a_deleted_database_as_emptied() {
    let name = unique("db");
    let (store, told) = new_store(&name).await;
    let document = DocumentName::new("d").expect("the name is valid");
    put(&store, &document, 1);
    store.commit();
    until("the write succeeds", || store.is_idle()).await;
    delete_database(&name);
    until("the loss is noticed", || told.borrow().len() == 5).await;
    put(&store, &document, 2);
    store.commit();
    until("the write succeeds", || store.is_idle()).await;
    assert_eq!(
        *told.borrow(),
        [
            "flushed 1",
            "cleared",
            "emptied",
            "recovered",
            "flushed 0",
            "flushed 2"
        ]
    );
    assert_eq!(record_count(&store, &document).await, 1);
    delete_database(&name);
}

#[wasm_bindgen_test]
async fn documents_are_listed_and_destroyed() {
    let name = unique("db");
    let (store, _) = new_store(&name).await;
    for document in ["b", "a", "ab"] {
        let document = DocumentName::new(document).expect("the name is valid");
        put(&store, &document, 1);
    }
    store.commit();
    until("the write succeeds", || store.is_idle()).await;
    let database = store.database();
    let listed = async || {
        let names = database.read(|view| inventory::documents(view, None)).await;
        let names = names.expect("the documents can be listed");
        names.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(listed().await, ["a", "ab", "b"]);
    let first = DocumentName::new("a").expect("the name is valid");
    let removal = Removal::of(&first, None, false);
    let removed = removal.execute(database, Some((&first, None)), false).await;
    assert_eq!(removed, Ok(Vec::new()));
    assert_eq!(listed().await, ["ab", "b"]);
    assert_eq!(record_count(&store, &first).await, 0);
    delete_database(&name);
}
