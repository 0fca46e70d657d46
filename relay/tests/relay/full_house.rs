//! More incoming connections than the relay's file descriptor limit allows.

use std::net::TcpStream;
use std::process::Command;

use driftwood_sync::Level;
use tempfile::TempDir;

use crate::support::{Guest, Program, noise, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_flood_that_exhausts_file_descriptors_does_not_affect_existing_clients() {
    let folder = TempDir::new().expect("temporary folder");
    let mut command = Command::new("sh");
    let limited = "ulimit -n 80 && exec \"$0\" --listen 127.0.0.1:0 --log error --data \"$1\"";
    command.args(["-c", limited, env!("CARGO_BIN_EXE_driftwood-relay")]);
    let program = Program::spawn(command.arg(folder.path().join("data")));
    let mut ann = Guest::at(program.address, 1, "trip");
    ann.write("trip", "boots ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;

    let crowd: Result<Vec<_>, _> = (0..120)
        .map(|_| TcpStream::connect(program.address))
        .collect();
    let crowd = crowd.expect("the listen backlog holds them");
    // Write enough that the log must open new segment files.
    for number in 0..12 {
        ann.write("trip", &noise(number, 100_000));
        until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    }
    drop(crowd);
    let mut bob = Guest::at(program.address, 2, "trip");
    until("bob reads", [&mut ann, &mut bob], |[ann, bob]| {
        bob.version("trip") == ann.version("trip")
    })
    .await;
}
