//! `driftwood replay`, with the bundled recordings and, if available, the large public editing traces.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::Value;

use crate::support::{Device, Relay, session, traces};

fn recording(path: &Path) -> Value {
    let mut text = String::new();
    let file = fs::File::open(path).expect("the recording is there");
    GzDecoder::new(file)
        .read_to_string(&mut text)
        .expect("it inflates");
    serde_json::from_str(&text).expect("JSON")
}

/// Replays a recording, checks the result, and returns the final text.
fn replay(device: &Device, path: &Path, more: &[&str]) -> String {
    let mut args = vec!["replay", path.to_str().expect("UTF-8"), "typed"];
    args.extend(more);
    let said = device.run(&args);
    let body = device.body("typed");
    if said.contains("different order") {
        // The order of concurrent insertions at one position depends on the CRDT.
        assert!(recording(path)["kind"] == "concurrent", "{said}");
    } else {
        assert!(said.contains("matches the recording"), "{said}");
        assert_eq!(Value::from(body.as_str()), recording(path)["endContent"]);
    }
    body
}

#[test]
fn bundled_recordings_replay_exactly() {
    for name in ["one-writer.json.gz", "two-writers.json.gz"] {
        let device = Device::new();
        let body = replay(&device, &session(name), &[]);
        assert_eq!(
            Value::from(body),
            recording(&session(name))["endContent"],
            "{name}"
        );
        assert!(device.run(&["list"]).contains("typed"));
    }
    replay(
        &Device::new(),
        &session("one-writer.json.gz"),
        &["--batch", "10"],
    );
    replay(
        &Device::new(),
        &session("one-writer.json.gz"),
        &["--rate", "2000/s"],
    );
}

#[test]
fn replay_rate_below_the_minimum_is_a_usage_error() {
    let (device, path) = (Device::new(), session("one-writer.json.gz"));
    let path = path.to_str().expect("UTF-8");
    for rate in ["1e-30", "1e-19/s", "5e-324", "0"] {
        let said = device.fails(2, &["replay", path, "typed", "--rate", rate]);
        assert!(said.contains("at least 0.000001 edits"), "{said}");
    }
    assert!(!device.run(&["list"]).contains("typed"));
    let largest = ["--rate", "1.7e308", "--batch", "4294967295"];
    replay(&device, Path::new(path), &largest);
}

#[test]
fn a_replayed_editing_session_reaches_another_device_through_the_relay() {
    for name in ["one-writer.json.gz", "two-writers.json.gz"] {
        let relay = Relay::start();
        let (here, there) = (Device::new(), Device::new());
        there.run(&["new", "other"]);
        there.run(&["sync", "--relay", &relay.url()]);
        let watch = there.start(&["watch", "typed"]);
        watch.says("connected to");
        let body = replay(&here, &session(name), &["--relay", &relay.url()]);
        watch.prints("body");
        drop(watch);
        // The list of notes was synced too, so the other device discovers the note.
        there.run(&["sync"]);
        assert_eq!(there.body("typed"), body, "{name}");
    }
}

#[test]
fn replay_preserves_text_written_by_another_device() {
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    there.run(&["new", "typed", "--text", "There is text already.\n"]);
    there.run(&["sync", "--relay", &relay.url()]);
    let path = session("one-writer.json.gz");
    let path = path.to_str().expect("UTF-8");
    let said = here.run(&["replay", path, "typed", "--relay", &relay.url()]);
    assert!(said.contains("not compared"), "{said}");
    let body = here.body("typed");
    assert!(body.ends_with("There is text already.\n"), "{body}");
    assert!(body.len() > 100);
}

#[test]
fn replay_continues_offline_when_the_relay_is_unreachable() {
    let relay = Relay::down();
    let device = Device::new();
    let path = session("one-writer.json.gz");
    let path = path.to_str().expect("UTF-8");
    let said = device.fails(3, &["replay", path, "typed", "--relay", &relay.url()]);
    assert!(
        said.contains("continuing offline") && said.contains("saved locally"),
        "{said}"
    );
    let expected = &recording(&session("one-writer.json.gz"))["endContent"];
    assert_eq!(&Value::from(device.body("typed")), expected);
    let relay = relay.restarted();
    device.run(&["sync", "--relay", &relay.url()]);
}

#[test]
fn replay_fails_if_the_final_text_differs_from_the_recording() {
    let mut changed = recording(&session("one-writer.json.gz"));
    changed["endContent"] = "something else".into();
    let device = Device::new();
    let path = device.folder().join("changed.json.gz");
    let file = fs::File::create(&path).expect("made");
    let mut gzip = GzEncoder::new(file, Compression::fast());
    gzip.write_all(changed.to_string().as_bytes())
        .expect("written");
    gzip.finish().expect("written");
    device.fails(1, &["replay", path.to_str().expect("UTF-8"), "typed"]);

    fs::write(&path, "no gzip").expect("written");
    let said = device.fails(1, &["replay", path.to_str().expect("UTF-8"), "other"]);
    assert!(said.contains("changed.json.gz is not gzipped"), "{said}");
    assert!(!device.run(&["list"]).contains("other"));
}

#[test]
fn replaying_an_invalid_recording_creates_no_note() {
    let device = Device::new();
    let path = device.folder().join("bad.json.gz");
    let text = path.to_str().expect("UTF-8");
    // A concurrent recording can only be validated during the replay.
    for (kind, patches) in [
        ("sequential", r#"[[0,0,"Boots"]]},{"patches":[[9,0,"!"]]"#),
        ("concurrent", r#"[[9,0,"Boots"]]"#),
    ] {
        let recording = format!(
            r#"{{"kind":"{kind}","endContent":"","numAgents":1,"txns":[{{"patches":{patches}}}]}}"#
        );
        let mut gzip = GzEncoder::new(fs::File::create(&path).expect("made"), Compression::fast());
        gzip.write_all(recording.as_bytes()).expect("written");
        gzip.finish().expect("written");
        let said = device.fails(1, &["replay", text, "typed"]);
        assert!(said.contains("does not fit"), "{said}");
        assert!(device.run(&["list"]).contains("no notes yet"));
    }
    device.run(&["new", "typed"]);
    let said = device.fails(1, &["replay", text, "notebook"]);
    assert!(said.contains("list of notes"), "{said}");
}

#[test]
#[ignore = "needs the editing traces; set DRIFTWOOD_TRACES"]
fn large_recordings_replay_to_their_final_text_needs_traces() {
    let folder = traces();
    for name in [
        "automerge-paper",
        "rustcode",
        "sveltecomponent",
        "friendsforever",
    ] {
        let device = Device::new();
        let path = folder.join(format!("{name}.json.gz"));
        let body = replay(&device, &path, &[]);
        assert_eq!(Value::from(body), recording(&path)["endContent"], "{name}");
    }
}

#[test]
#[ignore = "needs the editing traces; set DRIFTWOOD_TRACES"]
fn large_replayed_recording_syncs_to_a_second_device_needs_traces() {
    let folder = traces();
    let relay = Relay::start();
    let (here, there) = (Device::new(), Device::new());
    let path = folder.join("sveltecomponent.json.gz");
    let body = replay(&here, &path, &["--relay", &relay.url()]);
    there.run(&["sync", "--relay", &relay.url()]);
    assert_eq!(there.body("typed"), body);
}
