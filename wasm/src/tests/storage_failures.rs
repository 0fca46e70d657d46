//! Storage that is full, disconnected, cleared or constantly busy.

use std::cell::Cell;

use js_sys::Uint8Array;
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;
use crate::bindings::document::RawDocument;

async fn assert_is_stored(document: &Document, text: &str) {
    let store = document.client.store().expect("there is one");
    let (_, records) = store.read(&document.name).await.expect("it is read");
    let loaded =
        crate::storage::loading::load(document.replica(), &records).expect("it can be read");
    assert_eq!(loaded.doc.text("body").to_string(), text);
    assert!(loaded.damaged.is_empty());
}

#[wasm_bindgen_test]
async fn records_stay_where_there_is_no_room_to_make_them_one() {
    let document = open_plain(&unique("doc")).await;
    for text in ["a", "b"] {
        write(&document, text);
        stored(&document).await;
    }
    let full = FullDisk::new();
    document.replace_records().await;
    drop(full);
    let store = document.client.store().expect("there is one");
    assert!(
        store.failure().is_none() && store.is_idle(),
        "nothing waits for it"
    );
    assert_is_stored(&document, "ba").await;
    document.replace_records().await;
    assert_eq!(records(document.name.as_str()).await.len(), 1);
    assert_is_stored(&document, "ba").await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn what_is_erased_goes_from_the_records() {
    let name = unique("doc");
    let holds = || async {
        let range = crate::storage::database::prefix(&["rec", &name]).expect("a range");
        let all = database().await.read(&[range]).await.expect("it is read");
        let mut all = all.iter().map(|(_, bytes)| Uint8Array::new(bytes).to_vec());
        all.any(|bytes| bytes.windows(9).any(|part| part == b"TOPSECRET"))
    };
    let document = open_plain(&name).await;
    let body = Path::root("body", Kind::Text);
    let handle = document.handles.borrow_mut().of(&body);
    for closes in [false, true] {
        write(&document, "TOPSECRET");
        stored(&document).await;
        assert!(holds().await);
        assert!(RawDocument(document.clone())
            .text_erase(handle, 0, 9)
            .is_ok());
        if closes {
            close(&document).await;
        } else {
            stored(&document).await;
            until("it is written anew", || {
                document.stored.borrow().records.len() == 1
            })
            .await;
        }
        assert!(!holds().await);
    }
}

#[wasm_bindgen_test]
async fn what_another_tab_wrote_in_what_is_erased_here_is_kept() {
    let name = unique("doc");
    let here = open_plain(&name).await;
    write(&here, "old");
    stored(&here).await;
    let there = open(&name, setup(&[NOWHERE]), &Heard::default()).await;
    let there = there.expect("it opens");
    // It tells nobody.
    there
        .client
        .tabs
        .take()
        .expect("there are siblings")
        .leave();
    write(&there, "new");
    close(&there).await;
    let handle = here
        .handles
        .borrow_mut()
        .of(&Path::root("body", Kind::Text));
    assert!(RawDocument(here.clone()).erase(handle).is_ok());
    stored(&here).await;
    let full = FullDisk::new();
    here.replace_records().await;
    drop(full);
    close(&here).await;
    assert_eq!(records(&name).await.len(), 1, "it was tried again");
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "new");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_document_that_is_never_at_rest_is_sent_and_closed() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "first");
    document.commit();
    // One change is always queued behind the transaction that runs.
    let goes_on = Rc::new(Cell::new(true));
    host::spawn({
        let (document, goes_on) = (document.clone(), goes_on.clone());
        async move {
            while goes_on.get() && document.client.has_open(&document) {
                write(&document, "x");
                document.commit();
                document.client.next_activity().await;
            }
        }
    });
    let other = open(&name, in_memory(&[]), &Heard::default()).await;
    let other = other.expect("it opens");
    until("it arrives", || body(&other).ends_with("first")).await;
    host::spawn({
        let (document, goes_on) = (document.clone(), goes_on.clone());
        async move {
            close(&document).await;
            goes_on.set(false);
        }
    });
    until("it is closed", || !goes_on.get()).await;
    close(&other).await;
}

#[wasm_bindgen_test]
async fn an_acknowledgement_does_not_hide_that_a_document_was_destroyed() {
    let document = open_plain(&unique("doc")).await;
    write(&document, "a");
    stored(&document).await;
    let destroyed = delete_records(&database().await, &document.name).await;
    destroyed.expect("it can be");
    document.acks_due.set(true);
    document.client.put_acks();
    write(&document, "b");
    stored(&document).await;
    assert_is_stored(&document, "ba").await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_document_opened_after_the_connection_was_lost_is_stored() {
    let first = open_plain(&unique("doc")).await;
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    factory
        .delete_database(DATABASE)
        .expect("it can be asked for");
    let store = first.client.store().expect("there is one");
    until("the connection is gone", || store.database().is_none()).await;
    let second = open_plain(&unique("doc")).await;
    assert!(second.persistent.get());
    write(&second, "a");
    stored(&second).await;
    assert_is_stored(&second, "a").await;
    close(&first).await;
    close(&second).await;
}

#[wasm_bindgen_test]
async fn what_is_stored_after_a_document_was_opened_again_comes_into_it() {
    let (name, other) = (unique("doc"), open_plain(&unique("doc")).await);
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    let full = FullDisk::new();
    write(&document, "b");
    assert!(document.client.close(&document).await.is_err());
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "a");
    drop(full);
    other.client.store().expect("there is one").try_again();
    until("it is there", || body(&again) == "ba").await;
    assert_eq!(again.unsaved(Level::Local), 0);
    close(&again).await;
    close(&other).await;
}

#[wasm_bindgen_test]
async fn a_busy_page_does_not_take_the_database_for_silent() {
    let opening = host::promise(async { Database::open(DATABASE).await.map(|_| JsValue::TRUE) });
    // It has asked by then.
    JsFuture::from(Promise::resolve(&JsValue::NULL))
        .await
        .expect("it is there");
    let begun = host::monotonic_ms();
    while host::monotonic_ms() < begun + 4_100.0 {}
    assert_eq!(JsFuture::from(opening).await, Ok(JsValue::TRUE));
}
