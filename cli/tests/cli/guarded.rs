//! A relay that requires a token and TLS.

use std::path::Path;

use clap::Parser as _;
use driftwood_relay::config::{Args, Config};

use crate::folders::Files;
use crate::mirror::assert_files;
use crate::proxy::Proxy;
use crate::support::{Device, Relay, session};

fn text(path: &Path) -> &str {
    path.to_str().expect("utf-8")
}

/// Runs a `driftwood-relay` subcommand and returns its output.
pub(crate) fn relay_command(args: &[&str]) -> String {
    let args = std::iter::once("driftwood-relay").chain(args.iter().copied());
    let parsed = Args::try_parse_from(args).expect("flags parse");
    let (config, command) = parsed.split().expect("a configuration");
    let mut out = Vec::new();
    let done = command.expect("a command").run(&config, &mut out);
    assert!(done.expect("it works"));
    String::from_utf8(out).expect("utf-8")
}

fn settings(folder: &Path) -> Config {
    let [cert, tls_key, key] = ["cert", "tls-key", "key"].map(|name| folder.join(name));
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    std::fs::write(&cert, made.cert.pem()).expect("written");
    std::fs::write(&tls_key, made.signing_key.serialize_pem()).expect("written");
    relay_command(&["token", "--new-key", "eddsa", text(&key)]);
    for (file, docs) in [
        ("writer", &["*:write"][..]),
        ("reader", &["*:read"]),
        ("admin", &["*:admin"]),
        ("ada", &["notes/*:write", "handbook:read"]),
    ] {
        let mut args = vec!["token", "--key", text(&key), "--sub", file];
        args.extend(docs.iter().flat_map(|doc| ["--doc", doc]));
        std::fs::write(folder.join(file), relay_command(&args)).expect("written");
    }
    Config {
        auth_keys: vec![key],
        tls_cert: Some(cert),
        tls_key: Some(tls_key),
        ..Config::default()
    }
}

#[test]
fn sync_requires_token_and_certificate() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (writer, reader, ca) = (file("writer"), file("reader"), file("cert"));
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots"]);
    let url = relay.url();
    let sync = ["sync", "--relay", &url];

    here.times_out(
        &[&sync[..], &["--token-file", &writer]].concat(),
        "certificate",
    );
    let said = here.fails(3, &[&sync[..], &["--ca", &ca]].concat());
    assert!(said.contains("--token-file"), "{said}");
    here.run(&[&sync[..], &["--ca", &ca, "--token-file", &writer]].concat());
    let got = [&sync[..], &["--ca", &ca, "--token-file", &reader, "trip"]].concat();
    there.run(&got);
    assert_eq!(there.body("trip"), "Boots");

    // A read-only user is told that the relay rejected the change.
    there.write("trip", "Boots, map");
    let output = there.command(&got).output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        said.contains("trip: rejected by the relay: permission denied"),
        "{said}"
    );
    for (flag, path) in [("--ca", "/nowhere/ca"), ("--token-file", "/nowhere/token")] {
        let said = here.fails(1, &["sync", flag, path]);
        assert!(said.contains(path), "{said}");
    }
}

#[test]
fn syncing_one_note_succeeds_without_access_to_the_note_list() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (ada, writer, ca) = (file("ada"), file("writer"), file("cert"));
    let (here, there) = (Device::new(), Device::new());
    let url = relay.url();
    let sync = ["sync", "--relay", &url, "--ca", &ca, "--token-file"];
    there.run(&["new", "handbook", "--text", "Rules"]);
    there.run(&[&sync[..], &[&writer]].concat());

    here.run(&["new", "notes/trip", "--text", "Boots"]);
    let said = here.run(&[&sync[..], &[&ada, "notes/trip", "handbook"]].concat());
    assert!(said.contains("notebook: skipped"), "{said}");
    assert_eq!(here.body("handbook"), "Rules");
    there.run(&[&sync[..], &[&writer, "notes/trip"]].concat());
    assert_eq!(there.body("notes/trip"), "Boots");
    let all = [&sync[..], &[&ada]].concat();
    assert!(
        !here
            .command(&all)
            .output()
            .expect("it runs")
            .status
            .success()
    );
}

#[test]
fn replay_requires_access_only_to_its_note() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (ada, ca, url) = (file("ada"), file("cert"), relay.url());
    let path = session("one-writer.json.gz");
    let device = Device::new();
    let type_into = |note| {
        let args = ["replay", text(&path), note, "--relay", &url, "--ca", &ca];
        let args = [&args[..], &["--token-file", &ada]].concat();
        device.command(&args).output().expect("it runs")
    };
    for (note, code, wanted, lines) in [
        ("notes/typed", 0, "notebook: skipped", 1),
        ("plans", 3, "plans: skipped", 3),
    ] {
        let output = type_into(note);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains(wanted), "{said}");
        // The replay must not wait for a document that the relay refused. If it did, it would print an extra line about a
        // timeout.
        assert_eq!(said.lines().count(), lines, "{said}");
    }
}

#[test]
fn mirror_keeps_its_files_after_a_loss_of_access() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (device, files, url, ca) = (Device::new(), Files::new(), relay.url(), file("cert"));
    let access = ["--relay", &url, "--ca", &ca, "--token-file", &file("token")];
    let mirror = [&["mirror", files.root(), "--once"][..], &access].concat();
    let grant = |docs: &str| {
        let args = [
            "token",
            "--key",
            &file("key"),
            "--sub",
            "ben",
            "--doc",
            docs,
        ];
        std::fs::write(file("token"), relay_command(&args)).expect("written");
    };
    files.write("trip.md", "Boots\n");
    grant("*:write");
    device.run(&mirror);

    // The first token may read only the list of notes.
    for (docs, content) in [
        ("notebook:write", "Boots\nMap\n"),
        ("other:read", "Boots\nMap\nTent\n"),
    ] {
        grant(docs);
        device
            .command(&[&["sync"][..], &access].concat())
            .output()
            .expect("it runs");
        files.write("trip.md", content);
        assert!(device.fails(1, &mirror).contains("FORBIDDEN"));
        assert_files(&files, &[("trip.md", content)]);
    }

    grant("*:write");
    device.run(&mirror);
    assert_files(&files, &[("trip.md", "Boots\nMap\nTent\n")]);
    assert_eq!(device.body("trip"), "Boots\nMap\nTent\n");
}

/// The relay closes the connection because the replica ID belongs to another principal. The replay must reconnect under
/// a new ID instead of continuing offline.
#[test]
fn replay_stays_online_after_the_authenticated_user_changes() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (writer, admin, ca, url) = (file("writer"), file("admin"), file("cert"), relay.url());
    let access = |token| ["--relay", &url, "--ca", &ca, "--token-file", token];
    let device = Device::new();
    device.run(&["new", "trip"]);
    device.run(&[&["sync"][..], &access(&writer)].concat());
    for name in ["one-writer.json.gz", "two-writers.json.gz"] {
        let path = session(name);
        let typing = ["replay", text(&path), name];
        let said = device.run(&[&typing[..], &access(&admin)].concat());
        assert!(said.contains("all changes are on the relay"), "{said}");
    }
}

#[test]
fn watch_without_token_continues_offline() {
    let relay = Relay::start_with(settings);
    let ca = text(&relay.folder().join("cert")).to_owned();
    let device = Device::new();
    device.run(&["new", "trip"]);
    let watch = device.start(&["watch", "trip", "--relay", &relay.url(), "--ca", &ca]);
    watch.says("--token-file");
    device.run(&["set", "trip", "likes", "1"]);
    watch.prints("likes = 1");
}

#[test]
fn watch_reloads_the_token_file() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (writer, shown, ca) = (file("writer"), file("shown"), file("cert"));
    std::fs::write(&shown, "one that has expired").expect("written");
    let url = relay.url();
    let access = |token| ["--relay", &url, "--ca", &ca, "--token-file", token];
    let (here, there) = (Device::new(), Device::new());
    there.run(&["new", "trip"]);
    let watch = there.start(&[&["watch", "trip"][..], &access(&shown)].concat());
    watch.says("--token-file");
    std::fs::copy(&writer, &shown).expect("written");
    watch.says("connected to");
    here.run(&["new", "trip", "--text", "Boots"]);
    here.run(&[&["sync"][..], &access(&writer)].concat());
    watch.prints("Boots");

    // A token for another principal needs a new connection.
    std::fs::copy(file("admin"), &shown).expect("written");
    watch.says("connected to");
    here.write("trip", "Boots, map");
    here.run(&[&["sync"][..], &access(&writer)].concat());
    watch.prints("map");
}

#[test]
fn error_for_another_users_token_explains_the_remedy() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (ada, writer, admin, ca) = (file("ada"), file("writer"), file("admin"), file("cert"));
    let device = Device::new();
    let url = relay.url();
    let sync = |token: &str| {
        let args = ["sync", "notes/trip", "--relay", &url, "--ca", &ca];
        let args = [&args[..], &["--token-file", token]].concat();
        let output = device.command(&args).output().expect("it runs");
        let said =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        (output.status.code(), said.into_owned())
    };
    device.run(&["new", "notes/trip", "--text", "Boots"]);
    assert_eq!(sync(&ada).0, Some(0));
    device.write("notes/trip", "Boots, map");
    let (code, said) = sync(&writer);
    assert_eq!(code, Some(1), "{said}");
    assert!(
        said.contains("`admin`") && !said.contains("copy of"),
        "{said}"
    );
    let (code, said) = sync(&admin);
    assert_eq!(code, Some(0), "{said}");
    device.write("notes/trip", "Boots, map, tent");
    let (code, said) = sync(&writer);
    assert_eq!(code, Some(0), "{said}");
}

/// The relay closes the connection for each note opened under another principal's replica ID. Changing the ID one note
/// at a time would cost a connection per note.
#[test]
fn switching_users_changes_the_replica_id_for_all_notes_at_once() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (writer, admin, ca) = (file("writer"), file("admin"), file("cert"));
    let device = Device::new();
    let proxy = Proxy::start(&relay);
    let sync = ["sync", "--relay", &proxy.url, "--ca", &ca, "--token-file"];
    for number in 0..20 {
        device.run(&["new", &format!("note-{number}")]);
    }
    device.run(&[&sync[..], &[&writer]].concat());
    device.write("note-1", "Boots");
    assert!(proxy.take_connections() > 0);
    let said = device.run(&[&sync[..], &[&admin]].concat());
    assert!(said.contains("sent"), "{said}");
    let connections = proxy.take_connections();
    assert!(connections <= 4, "{connections} connections for 20 notes");
}

#[test]
fn token_for_a_prefix_is_enough_to_mirror() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (url, ca, token) = (relay.url(), file("cert"), file("ada"));
    let [a, b] = [(); 2].map(|()| Files::new());
    let expected = [
        ("notebook.md", "Paper"),
        ("trip.md", "Boots"),
        ("x.png", "x"),
    ];
    for (path, content) in expected {
        a.write(path, content);
    }
    for files in [&a, &b] {
        let mirror = ["mirror", files.root(), "--once", "--prefix", "notes"];
        let access = ["--relay", &url, "--ca", &ca, "--token-file", &token];
        Device::new().run(&[&mirror[..], &access].concat());
    }
    assert_files(&b, &expected);
}

#[test]
fn notes_sync_over_quic() {
    let relay = Relay::start_with(settings);
    let file = |name: &str| text(&relay.folder().join(name)).to_owned();
    let (writer, ca) = (file("writer"), file("cert"));
    let url = relay.url().replace("wss://", "quic://");
    let access = ["--relay", &url, "--ca", &ca, "--token-file", &writer];
    let (here, there) = (Device::new(), Device::new());
    here.run(&["new", "trip", "--text", "Boots\n"]);
    here.run(&[&["sync"][..], &access].concat());
    there.run(&[&["sync"][..], &access].concat());
    assert_eq!(there.body("trip"), "Boots\n");

    let watch = there.start(&[&["watch", "trip"][..], &access].concat());
    watch.says(&format!("connected to {url} over QUIC"));
    here.write("trip", "Boots and socks\n");
    here.run(&["sync", "--ca", &ca, "--token-file", &writer]);
    watch.prints("and socks");
    #[cfg(unix)]
    assert_eq!(watch.interrupt(), Some(0));
}
