use driftwood_client_core::storage::backend::COMMITS;
use driftwood_client_core::storage::record;
use driftwood_crdt::checksum::crc32;
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Level};
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

#[wasm_bindgen_test]
async fn an_edit_is_visible_immediately_and_survives_a_reload() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    let mark = write(&document, "Hello");
    assert_eq!(body(&document), "Hello");
    assert!(
        !document.is_saved(Level::Local, mark).unwrap(),
        "nothing is reported before it is durable"
    );
    until("the journal is stored", || {
        document.is_saved(Level::Local, mark).unwrap()
    })
    .await;
    assert!(!document.is_saved(Level::Relay, mark).unwrap());
    let replica = document.replica();
    let leased = document.client.leased_id().expect("an ID is leased");
    close(&document).await;
    unlocked(leased).await;

    let again = open_plain(&name).await;
    assert_eq!(body(&again), "Hello");
    assert_eq!(again.unsaved(Level::Local), 0);
    assert_eq!(
        again.replica(),
        replica,
        "the replica ID is reused from the pool"
    );
    write(&again, "Oh. ");
    stored(&again).await;
    assert_eq!(again.doc.borrow().version().len(), 1);
    close(&again).await;
    assert!(listed(None).await.contains(&name));
}

#[wasm_bindgen_test]
async fn edits_in_one_javascript_task_are_stored_as_one_record() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    for _ in 0..1_000 {
        write(&document, "x");
    }
    stored(&document).await;
    assert_eq!(records(&name).await.len(), 1);
    close(&document).await;
}

#[wasm_bindgen_test]
async fn compaction_leaves_one_record_with_the_same_content() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    for i in 0..20 {
        write(&document, &format!("{i} "));
        stored(&document).await;
    }
    assert_eq!(records(&name).await.len(), 20);
    document.compact();
    until_async("one record is left", async || {
        records(&name).await.len() == 1
    })
    .await;
    write(&document, "after ");
    stored(&document).await;
    let (text, saved) = (body(&document), document.doc.borrow().canonical());
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), text);
    assert_eq!(again.doc.borrow().canonical(), saved);
    close(&again).await;
}

#[wasm_bindgen_test]
async fn unsent_changes_stay_a_small_delta_after_compaction_and_reload() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, &"What the relay has. ".repeat(40));
    let acked = document.doc.borrow().version().clone();
    let mut copy = driftwood_client_core::LocalCopy::default();
    copy.acks.relay = acked.clone();
    document.open_in_core(&copy);
    write(&document, "Offline.");
    stored(&document).await;
    document.replace_records().await;
    assert_eq!(records(&name).await.len(), 1);
    close(&document).await;

    let again = open_plain(&name).await;
    let bytes = again.doc.borrow().encode_since(&acked).len();
    assert!(bytes < 50, "{bytes} bytes");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn continuous_edits_do_not_postpone_compaction_of_many_records() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    // Pretend that 5,000 records are stored.
    for i in 0..5_000 {
        let key = format!("d{i}").into();
        document.stored.borrow_mut().records.insert(key, 1);
    }
    for _ in 0..100 {
        write(&document, "x");
        stored(&document).await;
    }
    assert!(document.stored.borrow().records.len() <= 100);
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_large_document_is_compacted_less_often() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    let put = |key: String, size| {
        let mut stored = document.stored.borrow_mut();
        stored.records.insert(key.into(), size)
    };
    for i in 0..300 {
        put(format!("d{i}"), 50);
    }
    assert!(document.needs_compaction());
    put("a".into(), 1 << 20);
    assert!(!document.needs_compaction());
    for i in 300..2_100 {
        put(format!("d{i}"), 50);
    }
    assert!(document.needs_compaction());
    close(&document).await;
}

#[wasm_bindgen_test]
async fn the_commit_of_a_keystroke_does_not_grow_with_the_number_of_replicas() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    for id in 1..=40 {
        let mut other = driftwood_crdt::Doc::new(ReplicaId::new(id));
        let mut edit = other.edit(1);
        edit.counter("likes")
            .add(1)
            .expect("the counter stays within its limit");
        let delta = edit.commit().encode();
        document.import(&delta).expect("the delta merges");
    }
    for letter in ["a", "b"] {
        stored(&document).await;
        write(&document, letter);
    }
    stored(&document).await;
    let commits = rows(Range::numbered_from(COMMITS, 1)).await;
    let size = commits.last().expect("there is a commit").len();
    assert!(size < 40 * 8, "{size} bytes");
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_document_opened_while_the_only_other_one_closes_is_stored() {
    use_new_database();
    let (first, name) = (open_plain(&unique("doc")).await, unique("doc"));
    write(&first, "a");
    // Follow the steps of `open`: get the client first, and read the stored document later.
    let client = registry::find_or_start(setup(&[]).into(), &|_| ())
        .await
        .expect("the client starts");
    close(&first).await;
    let opened = DocumentName::new(&name).expect("the name is valid");
    let second = client.open(opened, Some(Heard::default().sink())).await;
    let second = second.expect("opening succeeds");
    write(&second, "b");
    stored(&second).await;
    close(&second).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "b");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn closing_a_document_cancels_its_scheduled_compaction() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    write(&document, "to be destroyed");
    stored(&document).await;
    document.compaction.set(0.0);
    close(&document).await;
    sleep(0.0).await;
    assert!(!document.compacting.get());
}

/// Overwrites one record of a document.
async fn overwrite(name: &str, key: &str, bytes: &[u8]) {
    let mut changes = Changes::default();
    (changes.copy(&guest_copy(name))).put_record(key, bytes, &VersionVector::new());
    store_elsewhere(&changes).await;
}

#[wasm_bindgen_test]
async fn a_damaged_record_is_reported_and_the_rest_is_loaded() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    for text in ["a", "b", "c"] {
        write(&document, text);
        stored(&document).await;
    }
    let replica = document.replica();
    close(&document).await;
    let keys = records(&name).await;
    overwrite(&name, &keys[1], &[1, 1, 0, 0, 0, 0, 9]).await;

    let heard = Heard::default();
    let again = open(&name, setup(&[]), &heard)
        .await
        .expect("opening succeeds");
    assert!(heard.has("storage", "STORE_CORRUPT"));
    assert_eq!(
        body(&again),
        "a",
        "the last record depends on the damaged one"
    );
    assert_ne!(
        again.replica(),
        replica,
        "the damaged record may hold changes under the old replica ID"
    );
    // New changes are still stored, and all earlier records are kept.
    write(&again, "d");
    stored(&again).await;
    close(&again).await;
    assert_eq!(records(&name).await.len(), 4);
}

#[wasm_bindgen_test]
async fn every_bit_flip_or_truncation_of_a_record_is_detected() {
    let whole = record::encode(record::Kind::Delta, b"some delta");
    assert!(record::decode(&whole).is_ok());
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(
            record::decode(&flipped),
            Err(record::Unreadable::Damaged),
            "bit {bit}"
        );
    }
    for len in 0..whole.len() {
        assert_eq!(
            record::decode(&whole[..len]),
            Err(record::Unreadable::Damaged)
        );
    }
}

#[wasm_bindgen_test]
async fn opening_fails_if_a_record_has_a_newer_format() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    close(&document).await;
    let mut later = record::encode(record::Kind::Delta, b"whatever it means");
    later[0] = 5;
    let checksum = crc32(&[&later[..2], &later[6..]]);
    later[2..6].copy_from_slice(&checksum.to_le_bytes());
    overwrite(&name, "zz", &later).await;

    let refused = open(&name, setup(&[]), &Heard::default())
        .await
        .err()
        .expect("opening fails");
    assert_eq!(refused.code, "FORMAT_TOO_NEW");
    assert_eq!(records(&name).await.len(), 2, "nothing was changed");
}

#[wasm_bindgen_test]
async fn an_in_memory_document_is_neither_stored_nor_reported_as_saved() {
    use_new_database();
    let name = unique("doc");
    let memory = in_memory(&[]);
    let document = open(&name, memory, &Heard::default())
        .await
        .expect("opening succeeds");
    let mark = write(&document, "a");
    sleep(100.0).await;
    assert!(!document.is_saved(Level::Local, mark).unwrap());
    assert!(document.unsaved(Level::Local) > 0);
    close(&document).await;
    assert!(records(&name).await.is_empty());
}

#[wasm_bindgen_test]
async fn a_destroyed_document_reopens_empty() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    close(&document).await;
    let id = DocumentName::new(&name).expect("the name is valid");
    crate::bindings::device::remove(Some(&id), &setup(&[]), false)
        .await
        .expect("the document can be deleted");
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn two_documents_edited_in_one_tab_can_import_each_other() {
    use_new_database();
    let names = [unique("doc"), unique("doc")];
    let here = open_plain(&names[0]).await;
    let there = open_plain(&names[1]).await;
    write(&here, "a");
    write(&there, "b");
    let [one, other] = [&here, &there].map(|document| document.doc.borrow().encode_whole());
    here.import(&other).expect("the import succeeds");
    there.import(&one).expect("the import succeeds");
    assert_eq!(body(&here).len(), 2);
    assert_eq!(body(&here), body(&there));
    close(&here).await;
    close(&there).await;
}

#[wasm_bindgen_test]
async fn an_export_can_be_imported_after_the_document_is_destroyed_and_recreated() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "old");
    let backup = document.doc.borrow().encode_whole();
    close(&document).await;
    let id = DocumentName::new(&name).expect("the name is valid");
    crate::bindings::device::remove(Some(&id), &setup(&[]), false)
        .await
        .expect("the document can be deleted");
    // Simulate a later page load, which does not know the replica IDs that this page used.
    let _forgotten = registry::process().take_ids(&setup(&[]), None, &id);
    let again = open_plain(&name).await;
    write(&again, "new");
    again.import(&backup).expect("the import succeeds");
    assert!(["oldnew", "newold"].contains(&&*body(&again)));
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_guest_copy_that_another_tab_has_moved_is_stored_again_with_the_next_change() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    adopt_elsewhere(&document.name).await;
    assert!(records(&name).await.is_empty());
    write(&document, "b");
    stored(&document).await;
    assert!(listed(None).await.contains(&name));
    assert_is_stored(&document, "ba").await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn an_open_document_is_stored_again_after_the_database_is_deleted() {
    use_new_database();
    let (name, heard) = (unique("doc"), Heard::default());
    let document = open(&name, setup(&[]), &heard)
        .await
        .expect("opening succeeds");
    write(&document, "kept");
    stored(&document).await;
    let full = FullDisk::new();
    let factory: web_sys::IdbFactory = crate::platform::host::global("indexedDB").unchecked_into();
    factory
        .delete_database(&database_name())
        .expect("IndexedDB accepts the request");
    until("storing it again fails", || {
        heard.has("storage", "STORAGE_FULL")
    })
    .await;
    assert!(heard.has("storage", "STORAGE_CLEARED"));
    assert!(!document.status().saved[0]);
    drop(full);
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "kept");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn unsent_edits_do_not_pass_from_one_scope_to_another() {
    use_new_database();
    let name = unique("doc");
    let open_in = async |scope: &str, name: &str| {
        let setup = Setup {
            scope: Some(scope.into()),
            ..in_memory(&[NOWHERE])
        };
        let opened = open(name, setup, &Heard::default()).await;
        opened.expect("opening succeeds")
    };
    let other = open_in("first", &unique("doc")).await;
    let first = open_in("first", &name).await;
    write(&first, "refused");
    close(&first).await;
    let setup = |document: &Document| document.client.setup();
    let unsent = |document| registry::process().unsent_for(&setup(document)).len();
    let second = open_in("second", &unique("doc")).await;
    assert_eq!((unsent(&other), unsent(&second)), (1, 0));
    close(&second).await;
    close(&other).await;
}
