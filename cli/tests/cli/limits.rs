//! The CLI warns before a document reaches a limit, and names the limit when it is exceeded.

use driftwood_crdt::{Doc, ReplicaId, Value};
use driftwood_store::{LogStore, Store as _};
use driftwood_sync::DocumentName;

use crate::support::{Device, Relay};

#[test]
fn sync_warns_at_three_quarters_of_the_replica_id_limit() -> anyhow::Result<()> {
    let (relay, device) = (Relay::start(), Device::new());
    let mut doc = Doc::new(ReplicaId::new(0));
    for id in 1..=24_576 {
        let mut writer = Doc::new(ReplicaId::new(id));
        writer.edit(0).counter("likes").add(1)?;
        doc.merge_without_events(&writer.edit(0).commit_encoded())?;
    }
    let store = LogStore::open(&device.folder().join("store"))?;
    store.append(
        &DocumentName::new("trip")?,
        &doc.encode_whole(),
        doc.version(),
    )?;
    store.flush()?;
    drop(store);
    let errors = device.fails(0, &["sync", "--relay", &relay.url()]);
    assert_eq!(
        errors
            .matches("uses 24576 of at most 32768 replica IDs")
            .count(),
        1,
        "{errors}"
    );
    Ok(())
}

#[test]
fn a_note_above_the_size_limit_is_rejected_until_content_is_deleted() {
    let mut relay = Relay::start();
    relay.options.max_document_bytes = Some("100000".into());
    let (relay, writer, other) = (relay.restarted(), Device::new(), Device::new());
    let sync = ["sync", "--relay", &relay.url()];
    // Each character has six random bits, so the text compresses to three quarters of its size.
    let mut state = 1u64;
    let mut line = |length| -> String {
        let letters = (0..length).map(|_| {
            state = state * 48_271 % 2_147_483_647;
            char::from(b'0' + (state % 64) as u8)
        });
        letters.chain(['\n']).collect()
    };
    let first = line(110_000);
    writer.run(&["new", "trip"]);
    writer.write("trip", &first);
    let warning = writer.fails(0, &sync);
    assert!(warning.contains("of at most 100000 bytes"), "{warning}");

    other.run(&sync);
    other.run(&["set", "trip", "likes", "1"]);
    other.run(&sync);
    let too_large = first.clone() + &line(100_000);
    writer.write("trip", &too_large);
    let rejected = writer.start(&sync);
    rejected.prints("document size limit of 100000 bytes");
    assert_eq!(rejected.ends(), Some(1));
    assert_eq!(writer.body("trip"), too_large);
    assert_eq!(writer.json("trip")["likes"], 1, "downloads continue");

    writer.write("trip", &first);
    writer.run(&["set", "trip", "likes", "1"]);
    writer.run(&sync);
    other.run(&sync);
    assert_eq!(other.json("trip"), writer.json("trip"));
}

#[test]
fn a_download_that_expands_beyond_the_limit_is_refused() -> anyhow::Result<()> {
    let mut doc = Doc::new(ReplicaId::new(1));
    for frame in 0..10 {
        let blank = Value::Bytes(vec![0; 250_000]);
        doc.edit(0).map("frames").set(&frame.to_string(), blank)?;
    }
    // Forge a compressed delta whose header declares 300 MiB. Pad it, so that it passes the check of the compression ratio.
    let real = doc.encode_whole();
    let mut delta = [&real[..1], &[0x80, 0x80, 0x80, 0x96, 0x01], &real[5..]].concat();
    delta.resize(5 << 20, 0);
    let relay = Relay::down();
    let store = LogStore::open(&relay.folder().join("store"))?;
    store.append(&DocumentName::new("trip")?, &delta, doc.version())?;
    store.flush()?;
    drop(store);

    let (relay, device) = (relay.restarted(), Device::new());
    device.run(&["new", "trip"]);
    let sync = device.start(&["sync", "--relay", &relay.url()]);
    sync.prints("rejected by this device: a delta exceeds a size limit (536870912)");
    assert_eq!(sync.ends(), Some(1));
    Ok(())
}
