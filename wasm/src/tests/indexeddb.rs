use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_test::wasm_bindgen_test;

use super::{sleep, unique, until};
use crate::platform::host;
use crate::storage::database::{Database, prefix};
use crate::storage::indexeddb::timeout::while_busy;
use crate::storage::layout::Key;
use crate::storage::store::{Store, StoreEvent};

fn key(parts: &[&str]) -> JsValue {
    parts
        .iter()
        .map(|part| JsValue::from_str(part))
        .collect::<Array>()
        .into()
}

fn delete_database(name: &str) {
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    factory
        .delete_database(name)
        .expect("IndexedDB accepts the request");
}

#[wasm_bindgen_test]
async fn records_are_written_together_and_read_by_prefix() {
    let name = unique("db");
    let db = Database::open(&name).await.expect("opening succeeds");
    let put = |parts: &[&str], value: &str| (key(parts), Some(JsValue::from_str(value)));
    let batch = [
        put(&["rec", "b", "2"], "b2"),
        put(&["rec", "b", "1"], "b1"),
        put(&["rec", "bb", "1"], "no"),
        put(&["rec", "a", "1"], "no"),
        put(&["doc", "b"], "no"),
    ];
    db.write(&batch, &[])
        .expect("the write can be queued")
        .complete()
        .await
        .expect("the write succeeds");
    let range = prefix(&["rec", "b"]).expect("the key range is valid");
    let values: Vec<_> = db
        .read(std::slice::from_ref(&range))
        .await
        .expect("the read succeeds")
        .into_iter()
        .map(|(_, v)| v)
        .collect();
    assert_eq!(values, [JsValue::from("b1"), JsValue::from("b2")]);

    db.write(&[(key(&["rec", "b", "1"]), None)], &[])
        .expect("the write can be queued")
        .complete()
        .await
        .expect("the write succeeds");
    assert_eq!(db.keys(&range).await.expect("the read succeeds").len(), 1);
    let all = [(range.clone().into(), None)];
    let deleted = db
        .write(&all, &[])
        .expect("the write can be queued")
        .complete()
        .await;
    deleted.expect("the deletion succeeds");
    assert!(db.keys(&range).await.expect("the read succeeds").is_empty());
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
    let db = Database::open(&name).await.expect("opening succeeds");
    delete_database(&name);
    until("the connection is closed", || !db.is_open()).await;
    assert!(
        db.write(&[(key(&["a"]), Some(JsValue::NULL))], &[])
            .is_err()
    );
}

#[wasm_bindgen_test]
async fn opening_a_database_with_a_newer_schema_fails() {
    let name = unique("db");
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    let request = factory
        .open_with_u32(&name, 2)
        .expect("IndexedDB accepts the request");
    let opened = Rc::new(RefCell::new(false));
    let done = Closure::once_into_js({
        let opened = opened.clone();
        move || *opened.borrow_mut() = true
    });
    request.set_onsuccess(Some(done.unchecked_ref()));
    until("schema version 2 is created", || *opened.borrow()).await;
    let refused = Database::open(&name).await.err().expect("opening fails");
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
    let database = Database::open(name).await.expect("opening succeeds");
    let store = Store::new(database, {
        let told = told.clone();
        move |news| {
            told.borrow_mut().push(match news {
                StoreEvent::Flushed(versions) => {
                    let last = versions
                        .values()
                        .flat_map(VersionVector::iter)
                        .map(|(_, seq)| seq)
                        .max();
                    format!("flushed {}", last.unwrap_or(0))
                }
                StoreEvent::Failed(failure) => format!("failed {}", failure.code),
                StoreEvent::Recovered => "recovered".to_owned(),
                StoreEvent::Removed(_) => "removed".to_owned(),
                StoreEvent::Disconnected | StoreEvent::Upgrading => return,
                StoreEvent::Cleared(_) => "cleared".to_owned(),
                StoreEvent::Emptied => "emptied".to_owned(),
            });
        }
    });
    (store, told)
}

fn put(store: &Rc<Store>, document: &DocumentName, seq: u64) {
    store.put(Key::Document(document.clone()), vec![1]);
    store.note_whole(document);
    store.put(
        Key::Record(document.clone(), seq.to_string().into()),
        vec![1, 2, 3],
    );
    store.queue_version(document, &[(ReplicaId::new(1), seq)].into_iter().collect());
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
    let (_, records) = store.read(&document).await.expect("the read succeeds");
    assert_eq!(records.len(), 100);
    assert_eq!(
        records
            .iter()
            .map(|(key, _)| key)
            .collect::<BTreeSet<_>>()
            .len(),
        100
    );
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
    assert_eq!(
        store
            .read(&document)
            .await
            .expect("the read succeeds")
            .1
            .len(),
        1
    );
    delete_database(&name);
}

#[wasm_bindgen_test]
async fn documents_are_listed_and_destroyed() {
    let name = unique("db");
    let (store, _) = new_store(&name).await;
    for document in ["b", "a", "ab"] {
        let document = DocumentName::new(document).expect("the name is valid");
        store.put(Key::Document(document.clone()), vec![1]);
        put(&store, &document, 1);
    }
    store.commit();
    until("the write succeeds", || store.is_idle()).await;
    let database = store.database();
    let names = crate::storage::layout::list(&database, None)
        .await
        .expect("the documents can be listed");
    assert_eq!(names, ["a", "ab", "b"]);
    super::delete_records(
        &database,
        &DocumentName::new("a").expect("the name is valid"),
    )
    .await
    .expect("the document can be deleted");
    let names = crate::storage::layout::list(&database, None)
        .await
        .expect("the documents can be listed");
    assert_eq!(names, ["ab", "b"]);
    assert_eq!(
        database
            .keys(&prefix(&["rec", "a"]).expect("the key range is valid"))
            .await,
        Ok(Vec::new())
    );
    delete_database(&name);
}
