//! `import` and `export`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::support::{Device, Relay};

/// A temporary folder of files.
pub(crate) struct Files(tempfile::TempDir);

impl Files {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary folder"))
    }

    pub(crate) fn root(&self) -> &str {
        self.0.path().to_str().expect("UTF-8")
    }

    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    pub(crate) fn write(&self, path: &str, bytes: impl AsRef<[u8]>) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("writable");
        fs::write(path, bytes).expect("writable");
    }

    /// A missing file reads as empty.
    pub(crate) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap_or_default()
    }

    pub(crate) fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).expect("the file exists");
    }

    pub(crate) fn remove(&self, path: &str) {
        fs::remove_file(self.path(path)).expect("the file exists");
    }

    /// Reads all visible files under a prefix that is empty or ends with `/`.
    pub(crate) fn all(&self, prefix: &str) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(self.path(prefix)).expect("readable").flatten() {
            match entry.file_name().to_string_lossy() {
                name if name.starts_with('.') => {}
                name if entry.path().is_dir() => {
                    files.extend(self.all(&format!("{prefix}{name}/")));
                }
                name => drop(files.insert(
                    format!("{prefix}{name}"),
                    fs::read(entry.path()).expect("readable"),
                )),
            }
        }
        files
    }
}

pub(crate) fn scaled(default: usize, full: usize) -> usize {
    std::env::var_os("DRIFTWOOD_FULL_SCALE").map_or(default, |_| full)
}

/// One of 35 combinations of front matter, encoding and line ending.
fn sample(number: usize) -> Vec<u8> {
    let front_matter = [
        "---\ntitle:  'Zoë'  # a comment\ntags: [sea, hills]\nplace: {lat: 57.30}\n---\n",
        "",
        "---\ntitle: [broken\n---\n",
        "---\nnever: closed\n",
        "---\na: &x [1]\nb: *x\n---\n",
    ];
    let text = format!(
        "{}# Note {number}\n\n{}end",
        front_matter[number % 5],
        "Boots 🌊 and a map.  \n".repeat(number % 150)
    );
    match number % 7 {
        0 => text.into(),
        1 => text.replace('\n', "\r\n").into(),
        2 => text.replacen('\n', "\r\n", 1).into(),
        3 => text.replace('\n', "\r").into(),
        4 => format!("\u{feff}{text}").into(),
        5 => format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
        _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    }
}

#[test]
fn imported_folder_exports_unchanged_on_another_device() {
    let (relay, here, there) = (Relay::start(), Device::new(), Device::new());
    let (source, copy) = (Files::new(), Files::new());
    for number in 0..scaled(260, 2_000) {
        source.write(&format!("{}/{number}.md", number % 5), sample(number));
    }
    let long = format!("{0}/{0}.md", "é".repeat(120));
    let mut names = vec![
        "notebook.md",
        "a.md",
        "a.md.md",
        "b.MD",
        "a.markdown",
        " 100%2E .md",
        "-x.md",
        "page-0123456789abcdef.md",
        &long,
    ];
    if cfg!(target_os = "linux") {
        names.extend(["A.md", "what?: a\\b.md", "caf\u{e9}.md", "cafe\u{301}.md"]);
    }
    for name in names {
        source.write(name, name);
    }
    source.write("empty.md", "");

    let warnings = here.fails(0, &["import", source.root()]);
    for cause in [
        "2/2.md: the front matter is kept as plain text: invalid YAML at line",
        "no closing",
        "aliases",
    ] {
        assert!(warnings.contains(cause), "{warnings}");
    }
    for device in [&here, &there] {
        device.run(&["sync", "--relay", &relay.url()]);
    }
    there.run(&["export", copy.root()]);
    assert!(copy.all("") == source.all(""), "{:?}", copy.all("").keys());
    assert!(
        there
            .run(&["import", source.root()])
            .starts_with("0 notes created")
    );
    for number in (0..35).step_by(5) {
        let note = there.json(&format!("0/{number}"));
        assert_eq!(
            note["meta"],
            json!({ "title": "Zoë", "place": { "lat": 57.3 } })
        );
        assert_eq!(note["tags"].as_array().map(Vec::len), Some(2));
        assert!(
            note["body"]
                .as_str()
                .is_some_and(|body| body.starts_with(&format!("# Note {number}\n")))
        );
    }
}

#[test]
fn importing_a_file_on_two_devices_does_not_duplicate_its_text() {
    let (relay, files) = (Relay::start(), Files::new());
    files.write("trip.md", "Boots\n");
    for device in [Device::new(), Device::new()] {
        device.run(&["import", files.root()]);
        device.run(&["sync", "--relay", &relay.url()]);
        assert_eq!(device.body("trip"), "Boots\n");
    }
}

#[test]
fn notes_that_two_devices_import_under_one_name_are_neither_doubled_nor_joined() {
    let relay = Relay::start();
    let names = ["crlf", "bom", "mixed", "other"];
    let devices = [
        ["a\nb\n", "a\nb\n", "a\nb\n", "first\n"],
        ["a\r\nb\r\n", "\u{feff}a\nb\n", "a\r\nb\n", "second\n"],
    ]
    .map(|texts| {
        let (device, files) = (Device::new(), Files::new());
        for (name, text) in names.into_iter().zip(texts) {
            files.write(&format!("{name}.md"), text);
        }
        device.run(&["import", files.root()]);
        device
    });
    for at in [0, 1, 0] {
        devices[at].run(&["sync", "--relay", &relay.url()]);
    }
    for device in devices {
        let bodies = names.map(|it| device.body(it));
        assert_eq!(bodies, ["a\nb\n", "a\nb\n", "a\nb\n", "first\n"]);
        assert_eq!(device.body("other (conflict)"), "second\n");
        assert_eq!(device.run(&["list"]).matches("conflict").count(), 1);
    }
}

#[test]
fn import_and_export_replace_different_content_only_with_the_overwrite_flag() {
    let (device, files) = (Device::new(), Files::new());
    device.run(&["new", "trip", "--text", "note"]);
    files.write("trip.md", "file");
    for command in ["import", "export"] {
        assert!(
            device
                .fails(1, &[command, files.root()])
                .contains("--overwrite")
        );
    }
    assert_eq!(
        [device.body("trip"), files.read("trip.md")],
        ["note", "file"]
    );
    device.run(&["import", files.root(), "--overwrite"]);
    device.run(&["set", "trip", "title", "Skye"]);
    device.run(&["export", files.root(), "--overwrite"]);
    assert_eq!(files.read("trip.md"), "---\ntitle: Skye\n---\nfile");
}

#[test]
fn import_skips_and_reports_unreadable_file() {
    let (device, files) = (Device::new(), Files::new());
    files.write("latin.md", b"ok\nCaf\xe9");
    files.write("trip.md", "Boots");
    assert!(
        device
            .fails(1, &["import", files.root()])
            .contains("latin.md: skipped: line 2 is not UTF-8")
    );
    assert_eq!(device.body("trip"), "Boots");
}

#[cfg(unix)]
#[test]
fn note_names_and_symlinks_cannot_escape_the_folder() {
    for command in [&["export"][..], &["mirror", "--once"]] {
        let (device, files) = (Device::new(), Files::new());
        files.write("outside/private.md", "private");
        files.write("inside/.keep", "");
        std::os::unix::fs::symlink(files.path("outside"), files.path("inside/link"))
            .expect("writable");
        for name in [
            "../outside/a",
            &format!("{}/outside/b", files.root()),
            "link/c",
            ".git/d",
            "e",
            "e.md",
        ] {
            device.run(&["new", name, "--text", name]);
        }
        let errors = device.fails(
            1,
            &[command, &[&format!("{}/inside", files.root())]].concat(),
        );
        assert!(
            errors.contains("link/c.md: skipped") && errors.contains("symbolic link"),
            "{errors}"
        );
        assert_eq!(files.all("outside/").len(), 1);
        device.fails(1, &["search", "private"]);
        let written = ["%2E./outside/a.md", "%2Egit/d.md", "e.md", "e~2.md"]
            .map(|path| files.read(&format!("inside/{path}")));
        assert_eq!(written, ["../outside/a", ".git/d", "e", "e.md"]);
    }
}

#[test]
fn import_finds_a_note_in_another_unicode_form_and_with_other_line_endings() {
    let (device, composed, decomposed) = (Device::new(), Files::new(), Files::new());
    composed.write("caf\u{e9}.md", "Open\nDaily\n");
    decomposed.write("cafe\u{301}.md", "\u{feff}Open\r\nDaily\r\n");
    device.run(&["import", composed.root()]);
    let output = device.run(&["import", decomposed.root()]);
    assert_eq!(output, "0 notes created, 1 unchanged\n");
    let output = device.run(&["import", decomposed.root(), "--overwrite"]);
    assert_eq!(output, "0 notes created, 1 updated\n");
}

#[test]
fn export_finds_a_file_in_another_unicode_form() {
    let names = ["caf\u{e9}.md", "cafe\u{301}.md"];
    for (note, file) in [(names[0], names[1]), (names[1], names[0])] {
        let (device, source, target) = (Device::new(), Files::new(), Files::new());
        source.write(note, "Open\n");
        device.run(&["import", source.root()]);
        target.write(file, "Closed\n");
        let errors = device.fails(1, &["export", target.root()]);
        assert!(errors.contains("different content"), "{errors}");
        let output = device.run(&["export", target.root(), "--overwrite"]);
        assert_eq!(output, "0 files created, 1 updated\n");
        assert_eq!(target.all("").len(), 1);
        let output = device.run(&["import", target.root()]);
        assert_eq!(output, "0 notes created, 1 unchanged\n");
    }
}
