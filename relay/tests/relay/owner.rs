//! Admin commands that root runs on the data folder of a relay that runs as another user.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use driftwood_sync::Level;
use tempfile::TempDir;

use crate::support::{Guest, Program, until};

/// The relay's user and group ID. No such account needs to exist.
const SERVICE: u32 = 44_550;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_driftwood-relay"))
}

/// Returns the paths under `folder` that `SERVICE` does not own.
fn strange(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        let meta = path.metadata().expect("there");
        if (meta.uid(), meta.gid()) != (SERVICE, SERVICE) {
            found.push(path.display().to_string());
        }
        if meta.is_dir() {
            found.extend(strange(&path));
        }
    }
    found
}

#[tokio::test]
#[ignore = "needs root"]
async fn unprivileged_relay_still_starts_after_root_runs_admin_commands_needs_root() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    std::fs::create_dir(&data).expect("made");
    chown(&data, Some(SERVICE), Some(SERVICE)).expect("chown");
    let open = |mode| {
        let mode = PermissionsExt::from_mode(mode);
        std::fs::set_permissions(folder.path(), mode).expect("set");
    };
    let copy = folder.path().join("driftwood-relay");
    std::fs::copy(env!("CARGO_BIN_EXE_driftwood-relay"), &copy).expect("copied");
    let serve = |data: &Path| {
        let mut command = Command::new(&copy);
        command.uid(SERVICE).gid(SERVICE).current_dir("/");
        command.args(["--listen", "127.0.0.1:0", "--log", "warn", "--data"]);
        Program::spawn(command.arg(data))
    };
    open(0o755);
    let relay = serve(&data);
    let mut ann = Guest::at(relay.address, 1, "trip");
    ann.open("work");
    ann.write("trip", "boots");
    ann.write("work", "mail");
    until("saved", [&mut ann], |[ann]| {
        ann.saved("trip", Level::Relay) && ann.saved("work", Level::Relay)
    })
    .await;
    let address = relay.address;
    assert!(relay.signal("TERM").await.success());

    let backup = folder.path().join("backup");
    let backup = backup.to_str().expect("utf-8");
    let moved = folder.path().join("new/moved");
    let to = moved.to_str().expect("utf-8");
    let from = data.to_str().expect("utf-8");
    let again = folder.path().join("again");
    std::fs::create_dir(&again).expect("made");
    chown(&again, Some(SERVICE), Some(SERVICE)).expect("chown");
    // Now only root can traverse the parent folder, as with container volumes.
    open(0o700);
    for (data, args) in [
        (&data, &["inspect"][..]),
        (&data, &["doctor"]),
        (&data, &["verify"]),
        (&data, &["backup", backup]),
        (&data, &["purge", "work"]),
        (&data, &["migrate", "--from", from, "--to", to]),
        (&again, &["restore", backup]),
    ] {
        let ran = program().args(args).arg("--data").arg(data).output();
        let ran = ran.expect("it runs");
        let said = String::from_utf8_lossy(&ran.stderr).into_owned();
        assert!(ran.status.success(), "{args:?}: {said}");
        assert_eq!(strange(data), Vec::<String>::new(), "{args:?}");
    }
    assert_eq!(std::fs::metadata(backup).expect("there").uid(), 0);
    assert_eq!(strange(&folder.path().join("new")), Vec::<String>::new());

    open(0o755);
    for data in [&data, &moved, &again] {
        let relay = serve(data);
        ann.hang_up(address);
        ann.dial(relay.address);
        ann.write("trip", " and socks");
        until("saved there", [&mut ann], |[ann]| {
            ann.saved("trip", Level::Relay)
        })
        .await;
        ann.hang_up(relay.address);
        assert!(relay.signal("TERM").await.success());
    }
}

/// The data folder and the store's files have different owners when a container bind-mounts a folder of its host.
#[test]
#[ignore = "needs root"]
fn admin_commands_keep_file_ownership_in_another_users_folder_needs_root() {
    let folder = TempDir::new().expect("temporary folder");
    drop(Program::start(folder.path(), "127.0.0.1:0", &[]));
    chown(folder.path(), Some(SERVICE), Some(SERVICE)).expect("chown");
    let mut purge = program();
    purge.args(["purge", "trip", "--data"]).arg(folder.path());
    let ran = purge.output().expect("it runs");
    assert!(ran.status.success(), "{ran:?}");
    for entry in std::fs::read_dir(folder.path()).expect("readable") {
        let meta = entry.expect("readable").metadata().expect("there");
        assert_eq!(meta.uid(), 0);
    }
    drop(Program::start(folder.path(), "127.0.0.1:0", &[]));
}
