//! Tombstone garbage collection works across separate CLI invocations. A device that still refers to collected tombstones loses
//! no edits.

use std::fs;

use anyhow::Result;
use driftwood_crdt::{Doc, ReplicaId};
use driftwood_store::{LogStore, Store as _};
use driftwood_sync::{DocumentName, PurgeId};

use crate::support::{Device, Relay};

fn stored(device: &Device) -> Result<Doc> {
    Ok(LogStore::open(&device.folder().join("store"))?.merged(&DocumentName::new("trip")?)?)
}

fn tombstones(device: &Device) -> Result<u64> {
    Ok(stored(device)?.collect_garbage(0, 0, &[]))
}

/// Backdates the last garbage collection scan to 1970, so that the tombstones' grace period has expired.
fn expire_grace_period(device: &Device) -> Result<()> {
    let mut doc = stored(device)?;
    doc.collect_garbage(0, 1, &[]);
    let id = PurgeId::of(&DocumentName::new("trip")?);
    let path = device.folder().join(format!("tombstones/{id}"));
    assert!(path.exists(), "the note was scanned");
    Ok(fs::write(
        path,
        [&[0; 8][..], &doc.tombstone_ages()].concat(),
    )?)
}

/// A device that has deleted most of the note `trip`, and one that went offline before the deletion.
fn after_deletion(relay: &Relay) -> [Device; 2] {
    let numbers: Vec<_> = (1..2_000u32)
        .map(|n| n.wrapping_mul(2_654_435_761).to_string())
        .collect();
    let [here, away] = [Device::new(), Device::new()];
    here.run(&[
        "new",
        "trip",
        "--text",
        &format!("Keep\n{}\n", numbers.join("\n")),
    ]);
    for device in [&here, &away] {
        device.run(&["sync", "--relay", &relay.url()]);
    }
    here.write("trip", "Keep\n");
    here.run(&["sync"]);
    [here, away]
}

#[test]
fn offline_inserts_into_garbage_collected_text_are_kept() -> Result<()> {
    let relay = Relay::start();
    let [here, away] = after_deletion(&relay);
    assert!(tombstones(&here)? > 10_000, "the grace period applies");
    expire_grace_period(&here)?;
    here.run(&["sync"]);
    assert_eq!(tombstones(&here)?, 0);

    let mut doc = stored(&away)?;
    let _ = doc.set_replica(ReplicaId::new(7));
    let store = LogStore::open(&away.folder().join("store"))?;
    for at in 1..=100 {
        doc.edit(0).text("body").insert(100 * at, "x")?;
        let delta = doc.edit(0).commit();
        store.append(&DocumentName::new("trip")?, &delta.encode(), delta.to())?;
    }
    store.flush()?;
    drop(store);
    for device in [&away, &here] {
        device.run(&["sync"]);
        assert_eq!(device.body("trip"), format!("Keep\n{}", "x".repeat(100)));
    }
    Ok(())
}

#[test]
fn tombstones_are_not_collected_while_another_command_runs() -> Result<()> {
    let relay = Relay::start();
    let [here, _] = after_deletion(&relay);
    expire_grace_period(&here)?;
    let watch = here.start(&["watch", "trip"]);
    watch.says("watching");
    here.run(&["sync"]);
    drop(watch);
    assert!(tombstones(&here)? > 10_000);
    here.run(&["sync"]);
    assert_eq!(tombstones(&here)?, 0);
    Ok(())
}
