//! A relay whose data folder is deleted while it runs.

use std::fs::{self, File};
use std::process::Command;

use driftwood_sync::Level;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::operation::get;
use crate::support::{Guest, Program, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_exits_with_an_error_when_its_folder_is_deleted_and_can_restart() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let log = folder.path().join("log");
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command.args(["--listen", "127.0.0.1:0", "--data"]);
    command
        .arg(&data)
        .stderr(File::create(&log).expect("a file"));
    let program = Program::spawn(&mut command);
    let mut ann = Guest::at(program.address, 1, "trip");
    ann.write("trip", "boots ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    let before = ann.saved_seq("trip", Level::Relay);

    fs::remove_dir_all(&data).expect("deleted");
    // Until the relay exits, the readiness probe fails and gives the reason.
    let mut answer = String::new();
    if let Ok(mut stream) = TcpStream::connect(program.address).await {
        let _ = stream.write_all(get("/readyz").as_bytes()).await;
        let _ = stream.read_to_string(&mut answer).await;
    }
    let says = answer.starts_with("HTTP/1.1 503") && answer.contains("was deleted");
    assert!(says || answer.is_empty(), "{answer}");

    // The relay acknowledges no more writes.
    ann.write("trip", "map ");
    until("the link is gone", [&mut ann], |[ann]| {
        ann.client.node().links().count() == 0
    })
    .await;
    assert_eq!(ann.saved_seq("trip", Level::Relay), before);
    let address = program.address;
    let status = program.ended().await;
    let log = fs::read_to_string(&log).expect("read");
    assert_eq!(status.code(), Some(1), "{log}");
    let last = log.lines().last().unwrap_or_default();
    assert!(
        last.starts_with("driftwood-relay: ") && last.contains("was deleted"),
        "{log}"
    );
    assert!(!data.exists(), "the folder must not be recreated");

    // Clients restore the document on a restarted relay.
    let program = Program::start(&data, &address.to_string(), &[]);
    let mut bob = Guest::at(program.address, 2, "trip");
    until("restored", [&mut ann, &mut bob], |[ann, bob]| {
        ann.saved("trip", Level::Relay) && bob.body("trip") == "boots map "
    })
    .await;
}
