use driftwood_crdt::checksum::crc32;
use driftwood_crdt::ReplicaId;
use driftwood_sync::{DocumentName, Level};
use js_sys::{Array, Uint8Array};
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;
use crate::storage::record;

#[wasm_bindgen_test]
async fn an_edit_is_there_at_once_and_still_after_a_reload() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    let mark = write(&document, "Hello");
    assert_eq!(body(&document), "Hello");
    assert!(
        !document.is_saved(Level::Local, mark),
        "nothing is reported before it is durable"
    );
    until("it is stored", || document.is_saved(Level::Local, mark)).await;
    assert!(!document.is_saved(Level::Relay, mark));
    let replica = document.replica();
    close(&document).await;

    let again = open_plain(&name).await;
    assert_eq!(body(&again), "Hello");
    assert_eq!(again.unsaved(Level::Local), 0);
    assert_eq!(again.replica(), replica, "the id came back from the pool");
    write(&again, "Oh. ");
    stored(&again).await;
    assert_eq!(again.doc.borrow().version().len(), 1);
    close(&again).await;
    let listed = crate::storage::layout::list(&database().await, None)
        .await
        .expect("listed");
    assert!(listed.contains(&name));
}

#[wasm_bindgen_test]
async fn many_edits_of_a_task_are_one_record() {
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
async fn records_become_one_and_hold_the_same() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    for i in 0..20 {
        write(&document, &format!("{i} "));
        stored(&document).await;
    }
    assert_eq!(records(&name).await.len(), 20);
    document.compact();
    for _ in 0..100 {
        if records(&name).await.len() == 1 {
            break;
        }
        sleep(20.0).await;
    }
    assert_eq!(records(&name).await.len(), 1);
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
async fn what_no_relay_has_can_be_sent_by_itself_after_a_reload() {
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
async fn many_records_become_one_also_while_somebody_writes() {
    let document = open_plain(&unique("doc")).await;
    // As if they had been written.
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
async fn a_large_document_is_written_anew_less_often() {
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
async fn what_a_keystroke_stores_names_nobody_but_its_author() {
    let document = open_plain(&unique("doc")).await;
    for id in 1..=20 {
        let mut other = driftwood_crdt::Doc::new(ReplicaId::new(id));
        let mut edit = other.edit(1);
        edit.counter("likes").add(1).expect("it is small");
        let delta = edit.commit().encode();
        document.import(&delta).expect("it fits");
    }
    stored(&document).await;
    write(&document, "a");
    document.commit();
    // The first is on its way to the disk, and this one waits for it.
    write(&document, "b");
    document.commit();
    let store = document.client.store().expect("there is IndexedDB");
    let marked = store.queued_version(&document.name).expect("it is queued");
    assert_eq!(marked.len(), 1);
    stored(&document).await;
    close(&document).await;
}

#[wasm_bindgen_test]
async fn a_document_opened_while_the_last_one_is_closed_is_stored() {
    let (first, name) = (open_plain(&unique("doc")).await, unique("doc"));
    write(&first, "a");
    // As `open` does it: the client is there, and what is stored is yet to be read.
    let client = Client::get(setup(&[])).await.expect("it begins");
    close(&first).await;
    let opened = DocumentName::new(&name).expect("a good name");
    let second = client.open(opened, Heard::default().sink()).await;
    let second = second.expect("it opens");
    write(&second, "b");
    stored(&second).await;
    close(&second).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "b");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_document_that_was_closed_is_not_written_again() {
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
    let key = Array::of3(&"rec".into(), &name.into(), &key.into()).into();
    let value = Uint8Array::from(bytes).into();
    let db = database().await;
    db.write(&[(key, Some(value))], &[])
        .expect("queued")
        .complete()
        .await
        .expect("written");
}

#[wasm_bindgen_test]
async fn a_damaged_record_is_reported_and_the_rest_is_loaded() {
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
    let again = open(&name, setup(&[]), &heard).await.expect("it opens");
    assert!(heard.has(3, "STORE_CORRUPT"));
    assert_eq!(body(&again), "a", "the last waits for the damaged one");
    assert_ne!(
        again.replica(),
        replica,
        "the id may have been used by what could not be read"
    );
    // A change from here on is stored, and nothing was lost that could be read.
    write(&again, "d");
    stored(&again).await;
    close(&again).await;
    assert_eq!(records(&name).await.len(), 4);
}

#[wasm_bindgen_test]
async fn every_flipped_bit_of_a_record_is_noticed() {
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
async fn a_record_of_a_later_format_keeps_the_document_closed() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    close(&document).await;
    let mut later = record::encode(record::Kind::Delta, b"whatever it means");
    later[0] = 2;
    let checksum = crc32(&[&later[..2], &later[6..]]);
    later[2..6].copy_from_slice(&checksum.to_le_bytes());
    overwrite(&name, "zz", &later).await;

    let refused = open(&name, setup(&[]), &Heard::default())
        .await
        .err()
        .expect("it is refused");
    assert_eq!(refused.code, "FORMAT_TOO_NEW");
    assert_eq!(records(&name).await.len(), 2, "nothing was changed");
}

#[wasm_bindgen_test]
async fn a_document_in_memory_is_not_stored_and_never_said_to_be() {
    let name = unique("doc");
    let memory = in_memory(&[]);
    let document = open(&name, memory, &Heard::default())
        .await
        .expect("it opens");
    let mark = write(&document, "a");
    sleep(100.0).await;
    assert!(!document.is_saved(Level::Local, mark));
    assert!(document.unsaved(Level::Local) > 0);
    close(&document).await;
    assert!(records(&name).await.is_empty());
}

#[wasm_bindgen_test]
async fn a_destroyed_document_is_gone() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    close(&document).await;
    let id = DocumentName::new(&name).expect("a name");
    crate::bindings::device::destroy(&id, &setup(&[]))
        .await
        .expect("destroyed");
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_page_can_merge_one_document_into_another() {
    let names = [unique("doc"), unique("doc")];
    let here = open_plain(&names[0]).await;
    let there = open_plain(&names[1]).await;
    write(&here, "a");
    write(&there, "b");
    let [one, other] = [&here, &there].map(|document| document.doc.borrow().encode_whole());
    here.import(&other).expect("it can be merged");
    there.import(&one).expect("it can be merged");
    assert_eq!(body(&here).len(), 2);
    assert_eq!(body(&here), body(&there));
    close(&here).await;
    close(&there).await;
}

#[wasm_bindgen_test]
async fn what_was_exported_can_be_merged_into_a_document_begun_anew() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "old");
    let backup = document.doc.borrow().encode_whole();
    close(&document).await;
    let id = DocumentName::new(&name).expect("a name");
    crate::bindings::device::destroy(&id, &setup(&[]))
        .await
        .expect("destroyed");
    // As a page that comes later, and remembers nothing.
    let _forgotten = crate::runtime::identity::take_previous(&setup(&[]), None, &id);
    let again = open_plain(&name).await;
    write(&again, "new");
    again.import(&backup).expect("it can be merged");
    assert!(["oldnew", "newold"].contains(&&*body(&again)));
    close(&again).await;
}

#[wasm_bindgen_test]
async fn records_that_vanish_are_stored_again_with_the_next_change() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "a");
    stored(&document).await;
    delete_records(&database().await, &document.name)
        .await
        .expect("destroyed");
    assert!(records(&name).await.is_empty());
    write(&document, "b");
    stored(&document).await;
    let listed = crate::storage::layout::list(&database().await, None)
        .await
        .expect("listed");
    assert!(listed.contains(&name));
    // As it is for who opens it when this tab has gone without a word.
    let (_, found) = document
        .client
        .store()
        .expect("there is one")
        .read(&document.name)
        .await
        .expect("read");
    let loaded = crate::storage::loading::load(document.replica(), &found).expect("it can be read");
    assert_eq!(loaded.doc.text("body").to_string(), "ba");
    close(&document).await;
}

#[wasm_bindgen_test]
async fn an_emptied_database_gets_everything_again() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    write(&document, "kept");
    stored(&document).await;
    let factory: web_sys::IdbFactory = crate::platform::host::global("indexedDB").unchecked_into();
    factory
        .delete_database(DATABASE)
        .expect("deleting can be asked for");
    let store = document.client.store().expect("there is one");
    until("the connection is gone", || store.database().is_none()).await;
    sleep(50.0).await;
    write(&document, "still ");
    stored(&document).await;
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "still kept");
    close(&again).await;
}
