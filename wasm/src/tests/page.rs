use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

#[wasm_bindgen_test]
async fn a_page_that_returns_takes_its_id_again() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    let replica = document.replica();
    write(&document, "a");
    document.client.suspend();
    until("the id is let go of", || {
        document.client.lease.borrow().is_none()
    })
    .await;
    assert_eq!(
        document.unsaved(driftwood_sync::Level::Local),
        0,
        "it was stored first"
    );
    sleep(50.0).await;
    document.client.resume();
    until("there is an id", || {
        document.client.lease.borrow().is_some()
    })
    .await;
    assert_eq!(document.replica(), replica);
    write(&document, "b");
    stored(&document).await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn what_was_written_under_its_id_meanwhile_is_read_first() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    document.client.suspend();
    until("the id is let go of", || {
        document.client.lease.borrow().is_none()
    })
    .await;
    sleep(50.0).await;

    let other = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("it opens");
    let shared = other.replica() == document.replica();
    write(&other, "b");
    stored(&other).await;
    close(&other).await;
    sleep(50.0).await;

    document.client.resume();
    until("there is an id", || {
        document.client.lease.borrow().is_some()
    })
    .await;
    assert!(shared, "the other page took the free id");
    assert_eq!(body(&document), "ba");
    write(&document, "c");
    stored(&document).await;
    let canonical = document.doc.borrow().canonical();
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "cba");
    assert_eq!(again.doc.borrow().canonical(), canonical);
    close(&again).await;
}

#[wasm_bindgen_test]
async fn an_edit_that_does_not_wait_gets_an_id_of_its_own() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    let replica = document.replica();
    document.client.suspend();
    until("the id is let go of", || {
        document.client.lease.borrow().is_none()
    })
    .await;
    document.client.resume();
    let mark = write(&document, "b");
    assert_ne!(document.replica(), replica);
    until("there is an id", || {
        document.client.lease.borrow().is_some()
    })
    .await;
    until("it is taken", || document.replica() == replica).await;
    write(&document, "c");
    stored(&document).await;
    assert!(
        document.is_saved(driftwood_sync::Level::Local, mark),
        "marks outlive their id"
    );
    assert_eq!(body(&document), "cba");
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "cba");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_page_that_goes_while_the_disk_is_full_says_so_and_no_more_and_stores_when_it_returns() {
    let (name, heard) = (unique("doc"), Heard::default());
    let document = open(&name, setup(&[]), &heard).await.expect("it opens");
    // So there is another tab to tell.
    let other = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("it opens");
    write(&document, "a");
    stored(&document).await;
    let full = FullDisk::new();
    write(&document, "b");
    document.commit();
    sleep(100.0).await;
    document.client.suspend();
    sleep(400.0).await;
    drop(full);
    let told = heard.0.borrow().clone();
    document.client.resume();
    stored(&document).await;
    close(&other).await;
    close(&document).await;
    // When it was written, when the page went, and perhaps once more after a while.
    let told = told.iter().filter(|(_, code)| code == "STORAGE_FULL");
    assert!((1..4).contains(&told.count()));
}

#[wasm_bindgen_test]
async fn a_document_closed_when_there_is_room_again_is_stored() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    let full = FullDisk::new();
    document.commit();
    assert!(document.client.store().expect("one").failure().is_some());
    drop(full);
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "a");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_page_that_no_relay_has_answered_makes_one_id_for_a_document() {
    let name = unique("doc");
    let elsewhere = setup(&[NOWHERE]);
    let mut last = None;
    for turn in 0..4 {
        let opened = open(&name, elsewhere.clone(), &Heard::default()).await;
        let document = opened.expect("it opens");
        if turn != 2 {
            write(&document, "a");
        }
        stored(&document).await;
        let ids = document.doc.borrow().version().len();
        assert!(
            ids <= 2,
            "the leased one may be new, and may have been used before"
        );
        if turn == 3 {
            assert_eq!(last, Some(document.replica()));
        } else if turn == 1 {
            last = Some(document.replica());
        }
        close(&document).await;
    }
}

#[wasm_bindgen_test]
async fn a_document_that_was_destroyed_begins_under_another_id() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    let before = document.replica();
    close(&document).await;
    let of = DocumentName::new(&name).expect("a good name");
    let destroyed = delete_records(&database().await, &of).await;
    destroyed.expect("it can be");
    // Others may still have it, with what was written before.
    let again = open_plain(&name).await;
    write(&again, "b");
    assert_ne!(again.replica(), before);
    assert_eq!(body(&again), "b");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn an_id_that_was_trusted_for_want_of_a_relay_is_not_once_there_is_one() {
    let name = unique("doc");
    // Twice, so that the id is one that was in the pool before.
    for _ in 0..2 {
        let document = open_plain(&name).await;
        write(&document, "a");
        close(&document).await;
    }
    let opened = open(&name, setup(&[NOWHERE]), &Heard::default()).await;
    let document = opened.expect("it opens");
    write(&document, "b");
    assert!(document.ids.borrow().is_private());
    close(&document).await;
}
