//! The space that a discarded document takes in a data folder.

use std::fs;
use std::path::Path;

use anyhow::Result;
use driftwood_client::storage::Storage;
use driftwood_client::{Options, Repo, Vault, generate_key};
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::DocumentName;
use driftwood_sync::deletion::{self, Content};

/// Stores a note with scattered insertions, and then discards it. Returns a copy from before the discard.
fn store_discarded(storage: &Storage, name: &DocumentName) -> Result<Doc> {
    let (mut doc, mut store) = (Doc::new(ReplicaId::new(1)), storage.transaction()?);
    for round in 0..50 {
        let mut edit = doc.edit(1);
        edit.text("body")
            .insert(round * round % 31 % (round + 1), "private words")?;
        store.append(name, &edit.commit())?;
    }
    store.flush()?;
    let copy = Doc::load(ReplicaId::new(2), &doc.save())?;
    deletion::clear(&mut doc, 2)?;
    store.append(name, &doc.edit(2).commit())?;
    let markers = deletion::delete_with(doc.version(), Content::Discarded, false);
    store.append(name, &markers.expect("the note is not deleted yet"))?;
    store.commit()?;
    Ok(copy)
}

fn stored_bytes(storage: &Storage) -> Result<u64> {
    Ok(storage.transaction()?.documents()?[0].bytes)
}

/// Makes the last change of the only document older than the grace period.
fn age(folder: &Path, name: &DocumentName) -> Result<()> {
    let path = folder.join("ledger.json");
    let mut ledger: serde_json::Value = serde_json::from_slice(&fs::read(&path)?)?;
    ledger["documents"][name.as_str()]["changed_ms"] = 1.into();
    Ok(fs::write(path, ledger.to_string())?)
}

#[test]
fn a_discard_frees_the_content_at_once_and_an_offline_edit_still_merges() -> Result<()> {
    let (folder, name) = (tempfile::tempdir()?, DocumentName::new("note")?);
    let storage = Storage::open(folder.path())?;
    let mut offline = store_discarded(&storage, &name)?;
    let bytes = stored_bytes(&storage)?;
    assert!(bytes < 50 * "private words".len() as u64, "{bytes} bytes");

    storage.collect_garbage()?;
    let mut edit = offline.edit(3);
    edit.text("body").insert(100, "late")?;
    let mut store = storage.transaction()?;
    store.append(&name, &edit.commit())?;
    assert_eq!(store.read(&name)?.text("body").to_string(), "late");
    Ok(())
}

#[test]
fn after_a_week_a_discarded_document_keeps_only_its_version() -> Result<()> {
    let (folder, name) = (tempfile::tempdir()?, DocumentName::new("note")?);
    let storage = Storage::open(folder.path())?;
    store_discarded(&storage, &name)?;
    let version = storage.transaction()?.version(&name)?;
    let limit = Delta::without_content(VersionVector::new(), version.clone());
    let limit = limit.encode().len() as u64 + 32;
    assert!(stored_bytes(&storage)? > limit);

    age(folder.path(), &name)?;
    storage.collect_garbage()?;
    let bytes = stored_bytes(&storage)?;
    assert!(bytes < limit, "{bytes} bytes");
    assert_eq!(storage.transaction()?.read(&name)?.version(), &version);
    Ok(())
}

#[test]
fn a_process_without_the_vault_keeps_the_tombstones_of_an_encrypted_document() -> Result<()> {
    let (folder, name) = (tempfile::tempdir()?, DocumentName::new("team.e2ee/note")?);
    let options = Options::default().vault(&Vault::new("team.e2ee/", [generate_key()])?);
    let mut offline = store_discarded(Repo::open_with(folder.path(), options)?.storage(), &name)?;
    age(folder.path(), &name)?;
    let storage = Storage::open(folder.path())?;
    storage.collect_garbage()?;

    let mut edit = offline.edit(3);
    edit.text("body").insert(100, "late")?;
    let mut stored = storage.transaction()?.read(&name)?;
    stored.merge(&edit.commit())?;
    assert_eq!(stored.text("body").to_string(), "late");
    Ok(())
}
