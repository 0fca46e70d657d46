use driftwood_client_core::storage::record::Format;
use driftwood_client_core::storage::removal::Removal;
use driftwood_client_core::storage::{self, replica_pool};
use driftwood_crdt::Doc;
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;
use crate::platform::local_storage;
use crate::storage::stash::{self, ALL_REMOVALS, Changes};

fn random_id() -> ReplicaId {
    ReplicaId::new(host::random_u64())
}

/// Returns the changes of a new document with this text.
fn changes(name: &str, owner: Option<&str>, text: &str) -> Changes {
    let mut doc = Doc::new(random_id());
    let mut edit = doc.edit(1);
    edit.text("body")
        .insert(0, text)
        .expect("the edit is valid");
    let delta = edit.commit();
    Changes {
        name: DocumentName::new(name).expect("the name is valid"),
        owner: owner.map(Rc::from),
        removals_seen: ALL_REMOVALS,
        extends_copy: false,
        outbox: Vec::new(),
        delta: delta.encode(),
        version: delta.to().clone(),
        needs_relay: false,
        format: Format::Plain,
    }
}

fn stashed(database: &str) -> Vec<String> {
    let documents = stash::documents(database).into_iter();
    documents.map(|it| it.name.as_str().to_owned()).collect()
}

async fn text_of(name: &str) -> String {
    let document = open_plain(name).await;
    let text = body(&document);
    close(&document).await;
    text
}

#[wasm_bindgen_test]
async fn an_edit_that_storage_refuses_is_stashed_and_its_id_is_not_leased_before_the_replay() {
    use_new_database();
    let name = unique("doc");
    // A client with a link to another tab permanently retires its replica ID when a write fails.
    let alone = Setup {
        isolated: true,
        ..setup(&[])
    };
    let opened = open(&name, alone, &Heard::default()).await;
    let document = opened.expect("opening succeeds");
    let id = document.client.leased_id().expect("there is a lease");
    write(&document, "a");
    stored(&document).await;
    let (database, full) = (database().await, FullDisk::new());
    write(&document, "b");
    page_lifecycle::suspend(&document.client);
    assert_eq!(stashed(&database_name()), [&*name]);
    assert!(stash::replay(&database, &database_name()).await.is_err());
    let pool = || async {
        replica_pool::ids(&database)
            .await
            .expect("the pool is readable")
    };
    assert!(!pool().await.contains(&id));
    drop(full);
    // The client retries the failed write on a timer, and each retry may stash the edit again.
    let mut is_released = false;
    for _ in 0..10 {
        assert_eq!(stash::replay(&database, &database_name()).await, Ok(()));
        is_released |= stashed(&database_name()).is_empty() && pool().await.contains(&id);
    }
    assert!(is_released);
    page_lifecycle::resume(&document.client);
    close(&document).await;
    assert_eq!(text_of(&name).await, "ba");
}

#[wasm_bindgen_test]
async fn a_replay_stores_changes_for_their_owner_only() {
    use_new_database();
    let (guest, private) = (unique("doc"), unique("doc"));
    let documents = [
        changes(&guest, None, "open"),
        changes(&private, Some("u1"), "secret"),
    ];
    stash::write(&database_name(), "", &documents, &[]);
    let database = database().await;
    assert_eq!(stash::replay(&database, &database_name()).await, Ok(()));
    assert_eq!(text_of(&guest).await, "open");
    assert_eq!(text_of(&private).await, "");
    assert!(listed(Some("u1")).await.contains(&private));
}

#[wasm_bindgen_test]
async fn a_replay_skips_a_document_that_was_destroyed_later() {
    use_new_database();
    let (name, database) = (unique("doc"), database().await);
    let unaware = Changes {
        removals_seen: 0,
        ..changes(&name, None, "gone")
    };
    let removal = Removal::of(&unaware.name, None, false);
    let executed = removal
        .execute(&database, Some((&unaware.name, None)), false)
        .await;
    assert_eq!(executed, Ok(Vec::new()));
    stash::write(&database_name(), "", &[unaware], &[]);
    assert_eq!(stash::replay(&database, &database_name()).await, Ok(()));
    assert!(stashed(&database_name()).is_empty());
    assert!(records(&name).await.is_empty());
}

#[wasm_bindgen_test]
fn the_stash_is_bounded_and_removals_reach_it() {
    let database = unique("db");
    let sized = |name, bytes| Changes {
        delta: vec![0xff; bytes],
        ..changes(name, None, "x")
    };
    stash::write(&database, "", &[sized("a", 600_000), sized("b", 10)], &[]);
    stash::write(&database, "", &[sized("c", 600_000), sized("d", 10)], &[]);
    let destroyed = DocumentName::new("b").expect("the name is valid");
    stash::remove(&database, &Removal::of(&destroyed, None, false));
    let mut names = stashed(&database);
    names.sort();
    assert_eq!(names, ["a", "d"]);
    stash::remove(&database, &Removal::everything());
    assert!(local_storage::entries(&stash::key_prefix(&database)).is_empty());
}

#[wasm_bindgen_test]
fn every_truncated_or_changed_entry_is_skipped() {
    let database = unique("db");
    let key = stash::write(&database, "", &[changes("a", None, "text")], &[]).key;
    let value: Vec<char> = local_storage::get(&key)
        .expect("it was written")
        .chars()
        .collect();
    local_storage::remove(&key);
    for index in 0..value.len() {
        let mut changed = value.clone();
        changed[index] = char::from(changed[index] as u8 ^ 1);
        for damaged in [&value[..index], &changed] {
            let decoded = stash::decode(&String::from_iter(damaged));
            assert!(decoded.is_some_and(|documents| documents.is_empty()));
        }
    }
}

#[wasm_bindgen_test]
async fn a_guest_copy_that_could_not_be_adopted_is_stashed_whole_for_its_user() {
    use_new_database();
    let document = open_plain(&unique("doc")).await;
    write(&document, "guest");
    stored(&document).await;
    let full = FullDisk::new();
    document.reconcile(Some("u1".into()));
    write(&document, "user ");
    page_lifecycle::suspend(&document.client);
    let changes = stash::documents(&database_name()).remove(0);
    failed(&document).await;
    drop(full);
    let mut alone = Doc::new(random_id());
    assert!(alone.merge_encoded(&changes.delta).is_ok());
    assert_eq!(alone.text("body").to_string(), "user guest");
    assert_eq!(changes.owner.as_deref(), Some("u1"));
    page_lifecycle::resume(&document.client);
    close(&document).await;
    until("the stash is replayed", || {
        stashed(&database_name()).is_empty()
    })
    .await;
}

#[wasm_bindgen_test]
async fn an_edit_is_replayed_although_a_sibling_has_stored_the_remote_change_after_it() {
    use_new_database();
    let name = unique("doc");
    let (document, remote) = (open_plain(&name).await, changes(&name, None, "remote"));
    let (database, full) = (database().await, FullDisk::new());
    write(&document, "local");
    document.commit();
    assert!(document.import(&remote.delta).is_ok());
    page_lifecycle::suspend(&document.client);
    drop(full);
    let (key, record, to) = remote.record().expect("there is a change");
    let mut stored = storage::changes::Changes::default();
    (stored.copy(&guest_copy(&name))).put_record(&key, &record, &to);
    let sibling = database.write(&stored, None, Duration::ZERO);
    let replay = stash::replay(&database, &database_name());
    assert!(sibling.await.is_ok() && replay.await.is_ok());
    assert!(records(&name).await.len() > 1);
    page_lifecycle::resume(&document.client);
    close(&document).await;
}
