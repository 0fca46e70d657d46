//! The memory that the relay needs to answer an HTTP read.

use driftwood_crdt::{Doc, ReplicaId, Value};
use driftwood_store::{LogStore, Store as _};

use crate::loopback::http;
use crate::support::{Program, name};

#[tokio::test]
async fn reading_binary_values_takes_at_most_eight_times_their_size() -> anyhow::Result<()> {
    const SIZE: u64 = 4 << 20;
    let folder = tempfile::tempdir()?;
    let mut doc = Doc::new(ReplicaId::new(1));
    for key in 0..16 {
        let mut photo = vec![0; SIZE as usize / 16];
        getrandom::fill(&mut photo)?;
        doc.edit(0)
            .map("photos")
            .set(&key.to_string(), Value::Bytes(photo))?;
    }
    let store = LogStore::open(folder.path())?;
    store.append(&name("album"), &doc.encode_whole(), doc.version())?;
    store.flush()?;
    drop(store);

    let relay = Program::start(folder.path(), "127.0.0.1:0", &[]);
    let get = |path| format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    // The first request pages in the program's code.
    http(relay.address, &get("/api/documents")).await;
    let before = relay.memory("VmRSS");
    let answer = http(relay.address, &get("/api/documents/album")).await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.len() as u64 > 3 * SIZE);
    let grown = relay.memory("VmHWM").saturating_sub(before);
    println!("reading {SIZE} bytes took {grown} bytes");
    assert!(grown <= 8 * SIZE);
    Ok(())
}
