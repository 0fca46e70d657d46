use driftwood_client_core::identity::salted;
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

#[wasm_bindgen_test]
async fn a_resumed_page_leases_its_previous_replica_id_again() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    let replica = document.replica();
    let leased = document.client.leased_id().expect("an ID is leased");
    write(&document, "a");
    page_lifecycle::suspend(&document.client);
    until("the replica ID is released", || {
        !document.client.holds_lease()
    })
    .await;
    assert_eq!(
        document.unsaved(driftwood_sync::Level::Local),
        0,
        "changes are stored before the replica ID is released"
    );
    unlocked(leased).await;
    page_lifecycle::resume(&document.client);
    until("a replica ID is leased", || {
        document.client.leased_id().is_some()
    })
    .await;
    assert_eq!(document.replica(), replica);
    write(&document, "b");
    stored(&document).await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_resumed_page_loads_changes_that_another_tab_made_under_its_replica_id() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    let leased = document.client.leased_id().expect("an ID is leased");
    write(&document, "a");
    page_lifecycle::suspend(&document.client);
    until("the replica ID is released", || {
        !document.client.holds_lease()
    })
    .await;
    unlocked(leased).await;

    let other = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("opening succeeds");
    assert_eq!(
        other.replica(),
        document.replica(),
        "the other page leases the released replica ID"
    );
    write(&other, "b");
    stored(&other).await;
    close(&other).await;
    unlocked(leased).await;

    page_lifecycle::resume(&document.client);
    until("a replica ID is leased", || {
        document.client.leased_id().is_some()
    })
    .await;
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
async fn an_edit_right_after_resuming_uses_a_temporary_replica_id() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    let replica = document.replica();
    page_lifecycle::suspend(&document.client);
    until("the replica ID is released", || {
        !document.client.holds_lease()
    })
    .await;
    page_lifecycle::resume(&document.client);
    let mark = write(&document, "b");
    assert_ne!(document.replica(), replica);
    until("a replica ID is leased", || {
        document.client.leased_id().is_some()
    })
    .await;
    // The browser releases a lock asynchronously, so this may be another ID of the pool than before.
    let leased = document.client.leased_id().expect("it has been leased");
    until("the document uses the leased ID", || {
        document.replica() == salted(leased, document.ids.borrow().salt())
    })
    .await;
    write(&document, "c");
    stored(&document).await;
    assert!(
        document
            .is_saved(driftwood_sync::Level::Local, mark)
            .unwrap(),
        "an edit's receipt stays valid after the replica ID changes"
    );
    assert_eq!(body(&document), "cba");
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "cba");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_page_suspended_on_a_full_disk_reports_few_errors_and_stores_on_resume() {
    use_new_database();
    let (name, heard) = (unique("doc"), Heard::default());
    let document = open(&name, setup(&[]), &heard)
        .await
        .expect("opening succeeds");
    // Open a second client, so that the suspended page has another tab to send its changes to.
    let other = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("opening succeeds");
    write(&document, "a");
    stored(&document).await;
    let full = FullDisk::new();
    write(&document, "b");
    document.commit();
    until("the full disk is reported", || {
        heard.0.borrow().iter().any(|it| it.1 == "STORAGE_FULL")
    })
    .await;
    page_lifecycle::suspend(&document.client);
    sleep(400.0).await;
    drop(full);
    let told = heard.0.borrow().clone();
    page_lifecycle::resume(&document.client);
    stored(&document).await;
    close(&other).await;
    close(&document).await;
    // The error is reported for the edit, again for the suspension, and possibly for one retry.
    let told = told.iter().filter(|(_, code)| code == "STORAGE_FULL");
    assert!((1..4).contains(&told.count()));
}

#[wasm_bindgen_test]
async fn closing_a_document_retries_a_write_that_failed_on_a_full_disk() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    let full = FullDisk::new();
    document.commit();
    failed(&document).await;
    drop(full);
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "a");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn reopening_a_document_offline_reuses_its_temporary_replica_id() {
    use_new_database();
    let name = unique("doc");
    let elsewhere = setup(&[NOWHERE]);
    let mut last = None;
    for turn in 0..4 {
        let opened = open(&name, elsewhere.clone(), &Heard::default()).await;
        let document = opened.expect("opening succeeds");
        if turn != 2 {
            write(&document, "a");
        }
        stored(&document).await;
        let ids = document.doc.borrow().version().len();
        assert!(
            ids <= 2,
            "only the leased ID and one temporary ID may write"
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
async fn a_document_whose_copy_is_gone_is_recreated_under_a_new_replica_id() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    let before = document.replica();
    close(&document).await;
    adopt_elsewhere(&document.name).await;
    // Other devices may still have the changes under the old replica ID, so the new document must not reuse it.
    let again = open_plain(&name).await;
    write(&again, "b");
    assert_ne!(again.replica(), before);
    assert_eq!(body(&again), "b");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_pooled_replica_id_needs_confirmation_once_a_relay_is_configured() {
    use_new_database();
    let name = unique("doc");
    // Open the document twice, so that its replica ID is reused from the pool instead of being new.
    for _ in 0..2 {
        let document = open_plain(&name).await;
        write(&document, "a");
        close(&document).await;
    }
    // Simulate a later page load. A page keeps trusting an ID that it has created.
    let _forgotten = registry::process().take_ids(&setup(&[]), None, &guest_copy(&name).name);
    let opened = open(&name, setup(&[NOWHERE]), &Heard::default()).await;
    let document = opened.expect("opening succeeds");
    write(&document, "b");
    assert!(document.ids.borrow().is_private());
    close(&document).await;
}
