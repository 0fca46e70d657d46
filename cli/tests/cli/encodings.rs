//! File encodings and Unicode normalization of names.

use crate::support::{Device, Relay};

#[test]
fn input_may_have_bom_or_be_utf16() -> std::io::Result<()> {
    let device = Device::new();
    let path = device.folder().join("input.txt");
    let args = ["edit", "trip", "--from", path.to_str().expect("UTF-8")];
    device.run(&["new", "trip"]);
    let utf16 = "\u{feff}Zoë 🌊\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (bytes, expected) in [
        (Vec::from("\u{feff}Café\r\n"), "Café\r\n"),
        (utf16, "Zoë 🌊\r\n"),
    ] {
        std::fs::write(&path, bytes)?;
        device.run(&args);
        assert_eq!(device.json("trip")["body"], expected);
    }
    std::fs::write(&path, b"ok\nCaf\xe9")?;
    assert!(device.fails(1, &args).contains("line 2 is not UTF-8"));
    Ok(())
}

#[test]
fn a_huge_file_is_refused_with_its_name_and_the_limit() -> std::io::Result<()> {
    let device = Device::new();
    device.run(&["new", "trip", "--text", "kept"]);
    let path = device.folder().join("disk.img");
    let file = std::fs::File::create(&path)?;
    let from = path.to_str().expect("UTF-8");
    file.set_len((512 << 20) + 1)?;
    for [command, name] in [["new", "other"], ["edit", "trip"]] {
        let said = device.fails(1, &[command, name, "--from", from]);
        assert!(
            said.contains("disk.img: it exceeds the limit of 512 MiB"),
            "{said}"
        );
    }
    // The invalid first byte makes the command fail early, so the test does not have to import a huge file.
    std::fs::write(&path, b"\xe9")?;
    file.set_len(driftwood_sync::Capacity::default().document_bytes() + 1)?;
    let said = device.fails(1, &["edit", "trip", "--from", from]);
    assert!(said.contains("disk.img exceeds 48 MiB"), "{said}");
    assert_eq!(device.body("trip"), "kept");
    assert_eq!(device.run(&["list"]).lines().count(), 2);
    Ok(())
}

#[test]
fn names_match_across_normalization_forms() {
    for (stored, typed) in [("caf\u{e9}", "cafe\u{301}"), ("cafe\u{301}", "caf\u{e9}")] {
        let (relay, first, second) = (Relay::start(), Device::new(), Device::new());
        first.run(&["new", stored]);
        first.write(typed, "Espresso");
        assert_eq!(first.body(stored), "Espresso");
        assert!(first.fails(1, &["new", typed]).contains("already exists"));
        first.run(&["sync", "--relay", &relay.url()]);
        second.run(&["sync", typed, "--relay", &relay.url()]);
        assert_eq!(second.body(typed), "Espresso");
    }
}

#[test]
fn notes_whose_names_differ_only_in_normalization_are_both_accessible() {
    let relay = Relay::start();
    let (names, devices) = (["caf\u{e9}", "cafe\u{301}"], [Device::new(), Device::new()]);
    for (name, device) in names.iter().zip(&devices) {
        device.run(&["new", name, "--text", name]);
        device.run(&["sync", "--relay", &relay.url()]);
    }
    assert_eq!(names.map(|name| devices[1].body(name)), names);
}
