//! The CLI has no keys. It refuses names that contain `.e2ee/`, unless `--plain-prefix` covers them.

use std::fs;

use anyhow::Result;
use driftwood_client::{Options, Repo, Vault, generate_key};

use crate::folders::Files;
use crate::support::{Device, Relay};

const SCOPE: &str = "team.e2ee/";
const NOTE: &str = "team.e2ee/plan";
const FLAG: &str = "--plain-prefix";

fn plain_relay() -> Relay {
    let mut relay = Relay::start();
    relay.options.plain_prefix = vec![SCOPE.into()];
    relay.restarted()
}

#[track_caller]
fn assert_refused(device: &Device, args: &[&str], reason: &str) {
    let output = device.command(args).output().expect("it starts");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert!(
        output.status.code() == Some(1) && printed.contains(reason),
        "{args:?}: {}: {printed}",
        output.status
    );
}

#[test]
fn a_note_with_a_reserved_name_syncs_only_with_the_flag() {
    let (relay, here, there) = (plain_relay(), Device::new(), Device::new());
    assert_refused(&here, &["new", NOTE], FLAG);
    here.run(&["new", NOTE, FLAG, SCOPE]);
    here.write(NOTE, "edited without the flag");
    assert_refused(&here, &["watch", NOTE], FLAG);
    for device in [&here, &there] {
        assert_refused(device, &["sync", "--relay", &relay.url()], FLAG);
        device.run(&["sync", FLAG, SCOPE]);
    }
    assert_eq!(there.body(NOTE), "edited without the flag");
}

#[test]
fn an_apps_encrypted_copy_is_not_uploaded_even_with_the_flag() -> Result<()> {
    let (relay, device) = (plain_relay(), Device::new());
    let options = Options::default().vault(&Vault::new(SCOPE, [generate_key()])?);
    tokio::runtime::Runtime::new()?.block_on(async {
        let repo = Repo::open_with(device.folder(), options)?;
        repo.doc(NOTE)
            .await?
            .edit(|edit| edit.text("body").insert(0, "private"))?;
        repo.close().await
    })?;
    assert_refused(
        &device,
        &["sync", "--relay", &relay.url()],
        "the CLI has no keys",
    );
    assert_refused(
        &device,
        &["sync", FLAG, SCOPE],
        "was stored as an encrypted document",
    );
    assert_refused(&device, &["forget", NOTE], "not acknowledged by a relay");
    Ok(())
}

#[test]
fn import_and_mirror_skip_the_files_of_a_reserved_folder_and_take_the_others() -> Result<()> {
    let relay = plain_relay();
    for command in [
        &["import"][..],
        &["mirror", "--once", "--relay", &relay.url()],
    ] {
        let (device, files) = (Device::new(), tempfile::tempdir()?);
        fs::create_dir(files.path().join(SCOPE))?;
        for path in ["team.e2ee/plan.md", "team.e2ee/photo.png", "trip.md"] {
            fs::write(files.path().join(path), "text")?;
        }
        let args = [command, &[files.path().to_str().expect("UTF-8")]].concat();
        assert_refused(&device, &args, FLAG);
        assert_eq!(device.body("trip"), "text");
        assert!(!device.run(&["list", "--all"]).contains(SCOPE));
        device.run(&[&args[..], &[FLAG, SCOPE]].concat());
        assert_eq!(device.body(NOTE), "text");
    }
    Ok(())
}

#[test]
fn a_plain_note_cannot_move_into_a_reserved_folder() -> Result<()> {
    let (device, files) = (Device::new(), Files::new());
    let mirror = ["mirror", files.root(), "--once"];
    files.write("plan.md", "public\n");
    device.run(&mirror);
    assert_refused(&device, &["rename", "plan", NOTE], FLAG);
    fs::create_dir(files.path(SCOPE))?;
    files.rename("plan.md", "team.e2ee/plan.md");
    assert_refused(&device, &mirror, FLAG);
    files.write("team.e2ee/plan.md", "public\nprivate\n");
    assert_refused(&device, &mirror, FLAG);
    assert_eq!(device.body("plan"), "public\n");
    assert!(!device.run(&["list"]).contains(SCOPE));
    device.run(&[&mirror[..], &[FLAG, SCOPE]].concat());
    assert_eq!(device.body(NOTE), "public\nprivate\n");
    Ok(())
}
