//! A document that is too large for the relay's memory does not stop the relay or its other documents.

use std::path::Path;
use std::process::Command;

use driftwood_crdt::{Doc, ReplicaId, Value};
use driftwood_store::{CHECKPOINT_RECORDS, LogStore, Store as _};
use driftwood_sync::{ErrorCode, Level};

use crate::loopback::http;
use crate::operation::{command, get, metric};
use crate::support::{Guest, Program, name, soon, until};

/// The data segment limit of the relay, in KiB.
const CAP_KIB: u32 = 192 << 10;

/// Stores a document with 100 MB of zero bytes, which compress to about 200 KB, in enough records to trigger a checkpoint.
fn store_oversized(data: &Path) -> anyhow::Result<Doc> {
    let store = LogStore::open(data)?;
    let mut doc = Doc::new(ReplicaId::new(1));
    for frame in 0..CHECKPOINT_RECORDS + 6 {
        let mut edit = doc.edit(0);
        edit.map("frames")
            .set(&frame.to_string(), Value::Bytes(vec![0; 100_000]))?;
        let delta = edit.commit();
        store.append(&name("frames"), &delta.encode(), delta.to())?;
    }
    store.flush()?;
    Ok(doc)
}

fn start_capped(data: &Path, flags: &[&str]) -> Program {
    let mut command = Command::new("sh");
    command
        .args([
            "-c",
            &format!("ulimit -c 0; ulimit -d {CAP_KIB}; exec \"$@\""),
            "sh",
        ])
        .args([
            env!("CARGO_BIN_EXE_driftwood-relay"),
            "--listen",
            "127.0.0.1:0",
            "--data",
        ])
        .arg(data)
        .args(flags)
        // Thread stacks count towards the limit.
        .env("TOKIO_WORKER_THREADS", "2");
    Program::spawn(&mut command)
}

async fn documents_set_aside(relay: &Program, count: f64) {
    soon("the metric counts the document", async {
        loop {
            let metrics = http(relay.address, &get("/metrics")).await;
            if (metric(&metrics, "driftwood_documents_set_aside") - count).abs() < 0.5 {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
}

async fn assert_other_documents_work(relay: &Program, replica: u64) {
    let mut writer = Guest::at(relay.address, replica, "notes");
    writer.write("notes", "hello");
    until("saved", [&mut writer], |[it]| {
        it.saved("notes", Level::Relay)
    })
    .await;
}

fn doctor_finding(data: &Path) -> String {
    let (is_healthy, report) = command(data, &["doctor"]).expect("doctor runs");
    let finding = report
        .lines()
        .find(|it| it.contains("`frames` is set aside"));
    assert!(!is_healthy, "{report}");
    finding.unwrap_or_else(|| panic!("{report}")).to_owned()
}

#[tokio::test]
async fn a_checkpoint_that_ran_out_of_memory_is_not_retried_after_restart() -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    store_oversized(data.path())?;
    // `--memory` overstates the available memory, so the relay runs out during the checkpoint.
    let overstated = ["--memory", "64GiB"];
    assert!(
        !start_capped(data.path(), &overstated)
            .ended()
            .await
            .success()
    );

    for replica in [2, 3] {
        let relay = start_capped(data.path(), &overstated);
        documents_set_aside(&relay, 1.0).await;
        assert_other_documents_work(&relay, replica).await;
        assert!(doctor_finding(data.path()).contains("stopped while it built the checkpoint"));
        // A shutdown waits for a running checkpoint, so a clean exit shows that the fatal checkpoint was not retried.
        assert!(relay.signal("TERM").await.success());
    }
    Ok(())
}

#[tokio::test]
async fn an_oversized_document_is_served_but_not_merged_in_memory() -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let stored = store_oversized(data.path())?;
    let relay = start_capped(data.path(), &[]);
    documents_set_aside(&relay, 1.0).await;
    assert!(doctor_finding(data.path()).contains("needs more than the 96 MiB for builds"));
    assert_other_documents_work(&relay, 2).await;

    let request =
        "GET /api/documents/frames HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let answer = http(relay.address, request).await;
    assert!(
        answer.starts_with("HTTP/1.1 507") && answer.contains("--memory"),
        "{answer}"
    );

    let mut reader = Guest::at(relay.address, 3, "frames");
    until("downloaded", [&mut reader], |[it]| {
        it.version("frames") == stored.version()
    })
    .await;
    reader.write("frames", "more");
    until("refused", [&mut reader], |[it]| {
        it.problems() == [ErrorCode::LIMIT_DOCUMENT_SIZE]
    })
    .await;

    let (is_intact, report) = command(data.path(), &["verify"]).expect("verify runs");
    assert!(
        is_intact && report.contains("`frames`: too large to merge"),
        "{report}"
    );
    assert!(relay.signal("TERM").await.success());

    let relay = Program::start_with(data.path(), "127.0.0.1:0", &["--memory", "8GiB"]);
    documents_set_aside(&relay, 0.0).await;
    assert!(relay.signal("TERM").await.success());
    let records = LogStore::open(data.path())?.load(&name("frames"))?.len();
    assert!(records < 100, "the checkpoint has left {records} records");
    Ok(())
}

#[tokio::test]
async fn raising_the_memory_limit_makes_an_oversized_document_writable_even_if_no_checkpoint_is_due()
-> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let store = LogStore::open(data.path())?;
    let mut doc = Doc::new(ReplicaId::new(1));
    for frame in 0..44 {
        let mut edit = doc.edit(0);
        edit.map("frames")
            .set(&frame.to_string(), Value::Bytes(vec![0; 250_000]))?;
        let delta = edit.commit();
        store.append(&name("frames"), &delta.encode(), delta.to())?;
    }
    store.flush()?;
    drop(store);

    let relay = Program::start_with(data.path(), "127.0.0.1:0", &["--memory", "64MiB"]);
    let (_, report) = command(data.path(), &["doctor"]).expect("doctor runs");
    assert!(
        report.contains("`frames` is too large to build"),
        "{report}"
    );
    // The refused write starts a compaction, which marks the document as too large to merge.
    let mut writer = Guest::at(relay.address, 2, "frames");
    writer.write("frames", "more");
    until("refused", [&mut writer], |[it]| {
        it.problems().contains(&ErrorCode::LIMIT_DOCUMENT_SIZE)
    })
    .await;
    documents_set_aside(&relay, 1.0).await;
    drop(writer);
    assert!(relay.signal("TERM").await.success());

    let relay = Program::start_with(data.path(), "127.0.0.1:0", &["--memory", "128MiB"]);
    documents_set_aside(&relay, 0.0).await;
    let (_, report) = command(data.path(), &["doctor"]).expect("doctor runs");
    assert!(report.contains("of 25165824 decoded bytes"), "{report}");
    Ok(())
}

#[test]
fn doctor_command_warns_when_the_document_index_fills_its_memory_budget() -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let store = LogStore::open(data.path())?;
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(0);
    edit.map("m").set("k", 1)?;
    let delta = edit.commit();
    for number in 0..5_700 {
        store.append(&name(&format!("n{number}")), &delta.encode(), delta.to())?;
    }
    store.flush()?;
    drop(store);
    for (memory, is_full) in [("64MiB", true), ("128MiB", false)] {
        let output = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"))
            .args([
                "doctor",
                "--listen",
                "127.0.0.1:0",
                "--memory",
                memory,
                "--data",
            ])
            .arg(data.path())
            .output()?;
        let report = String::from_utf8(output.stdout)?;
        assert_eq!(
            report.contains("index of documents is"),
            is_full,
            "{report}"
        );
    }
    Ok(())
}
