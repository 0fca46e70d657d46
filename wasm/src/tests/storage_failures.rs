//! Storage that is full, disconnected, cleared or constantly busy.

use std::cell::Cell;

use driftwood_client_core::storage::backend::{COMMITS, Key};
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;
use crate::bindings::document::RawDocument;
use crate::runtime::client::siblings;

#[wasm_bindgen_test]
async fn compaction_on_a_full_disk_keeps_the_existing_records() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    for text in ["a", "b"] {
        write(&document, text);
        stored(&document).await;
    }
    let full = FullDisk::new();
    document.replace_records().await;
    drop(full);
    let store = document.client.store().expect("the client has a store");
    assert!(
        store.failure().is_none() && store.is_idle(),
        "a failed compaction leaves no write queued"
    );
    assert_is_stored(&document, "ba").await;
    document.replace_records().await;
    assert_eq!(records(document.name.as_str()).await.len(), 1);
    assert_is_stored(&document, "ba").await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn erased_content_is_removed_from_the_stored_records() {
    use_new_database();
    let name = unique("doc");
    let holds = || async {
        let mut all = rows(Range::numbered_from(COMMITS, 1)).await;
        all.append(&mut rows(Range::under(Key::new(&["bucket"]))).await);
        assert!(all.iter().all(|it| it[6] == 0), "no row is compressed");
        (all.iter()).any(|bytes| bytes.windows(9).any(|part| part == b"TOPSECRET"))
    };
    let document = open_plain(&name).await;
    let body = Path::root("body", Kind::Text);
    let handle = document.handles.borrow_mut().of(&body);
    for closes in [false, true] {
        write(&document, "TOPSECRET");
        stored(&document).await;
        assert!(holds().await);
        assert!(
            RawDocument(document.clone())
                .text_erase(handle, 0, 9)
                .is_ok()
        );
        if closes {
            close(&document).await;
        } else {
            stored(&document).await;
            until("compaction ends", || {
                document.stored.borrow().records.len() == 1
            })
            .await;
        }
        assert!(!holds().await);
    }
}

#[wasm_bindgen_test]
async fn another_tabs_concurrent_edit_in_an_erased_text_is_kept() {
    use_new_database();
    let name = unique("doc");
    let here = open_plain(&name).await;
    write(&here, "old");
    stored(&here).await;
    let there = open(&name, setup(&[NOWHERE]), &Heard::default()).await;
    let there = there.expect("opening succeeds");
    // Disconnect the second tab, so that its edit reaches the first tab only through storage.
    assert!(there.client.tabs().is_some());
    siblings::leave(&there.client);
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
    assert_eq!(
        records(&name).await.len(),
        1,
        "closing retries the compaction"
    );
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "new");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_continuously_edited_document_still_syncs_and_closes() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "first");
    document.commit();
    // Keep editing, so that a change is always queued behind the running transaction.
    let goes_on = Rc::new(Cell::new(true));
    host::spawn({
        let (document, goes_on) = (document.clone(), goes_on.clone());
        async move {
            while goes_on.get() && document.is_open() {
                write(&document, "x");
                document.commit();
                document.client.next_event().await;
            }
        }
    });
    let other = open(&name, in_memory(&[]), &Heard::default()).await;
    let other = other.expect("opening succeeds");
    until("the change arrives", || body(&other).ends_with("first")).await;
    host::spawn({
        let (document, goes_on) = (document.clone(), goes_on.clone());
        async move {
            close(&document).await;
            goes_on.set(false);
        }
    });
    until("the document is closed", || !goes_on.get()).await;
    close(&other).await;
}

#[wasm_bindgen_test]
async fn a_moved_guest_copy_is_stored_again_even_if_an_acknowledgement_is_written_first() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    write(&document, "a");
    stored(&document).await;
    adopt_elsewhere(&document.name).await;
    document.store_metadata();
    document.client.store_acks();
    write(&document, "b");
    stored(&document).await;
    assert_is_stored(&document, "ba").await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_document_opened_after_the_connection_was_lost_is_stored() {
    use_new_database();
    let heard = Heard::default();
    let first = open(&unique("doc"), setup(&[]), &heard)
        .await
        .expect("opening succeeds");
    let factory: web_sys::IdbFactory = host::global("indexedDB").unchecked_into();
    factory
        .delete_database(&database_name())
        .expect("IndexedDB accepts the request");
    until("the loss is noticed", || {
        heard.has("storage", "STORAGE_CLEARED")
    })
    .await;
    let second = open_plain(&unique("doc")).await;
    assert!(second.is_persistent());
    write(&second, "a");
    stored(&second).await;
    assert_is_stored(&second, "a").await;
    close(&first).await;
    close(&second).await;
}

#[wasm_bindgen_test]
async fn a_write_retried_after_reopening_is_merged_into_the_open_document() {
    use_new_database();
    let (name, other) = (unique("doc"), open_plain(&unique("doc")).await);
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    let full = FullDisk::new();
    write(&document, "b");
    assert!(document.close().await.is_err());
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "ba", "the edit comes from the stash");
    assert!(again.unsaved(Level::Local) > 0);
    drop(full);
    other
        .client
        .store()
        .expect("the client has a store")
        .commit_now();
    stored(&again).await;
    assert_is_stored(&again, "ba").await;
    close(&again).await;
    close(&other).await;
}

#[wasm_bindgen_test]
async fn a_blocked_event_loop_does_not_time_out_opening_the_database() {
    use_new_database();
    let opening =
        host::promise(async { opening::open(&database_name()).await.map(|_| JsValue::TRUE) });
    // After one microtask, the request to open the database has been made.
    JsFuture::from(Promise::resolve(&JsValue::NULL))
        .await
        .expect("the promise is already resolved");
    let begun = host::monotonic_ms();
    while host::monotonic_ms() < begun + 4_100.0 {}
    assert_eq!(JsFuture::from(opening).await, Ok(JsValue::TRUE));
}
