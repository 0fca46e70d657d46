//! Checks that the release's version and the oldest supported Rust version, which `Cargo.toml` states, hold everywhere.

use crate::process;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use serde_json::Value;
use std::fs;

/// Each file, and the text that precedes the version in it.
const PLACES: [(&str, &str); 6] = [
    ("package.json", "\"version\": \""),
    ("wasm/package.json", "\"version\": \""),
    ("web-demo/package.json", "\"version\": \""),
    (
        "tools/bench/Cargo.lock",
        "name = \"driftwood-crdt\"\nversion = \"",
    ),
    (
        "tests/fuzz/Cargo.lock",
        "name = \"driftwood-crdt\"\nversion = \"",
    ),
    ("relay/deploy/kubernetes.yaml", "/driftwood-relay:"),
];

/// Returns a complaint for each file with another version than the workspace's.
pub(crate) fn mismatches(workspace: &Workspace) -> Result<Vec<String>> {
    let wanted = env!("CARGO_PKG_VERSION");
    let mut complaints = Vec::new();
    for (name, before) in PLACES {
        let text =
            fs::read_to_string(workspace.path(name)).with_context(|| format!("reading {name}"))?;
        if version_after(&text, before) != Some(wanted) {
            complaints.push(format!(
                "{name}: the version must be {wanted}, as in Cargo.toml"
            ));
        }
    }
    Ok(complaints)
}

/// Returns a complaint for each locked crate that needs a newer Rust than the workspace declares.
pub(crate) fn too_recent(workspace: &Workspace) -> Result<Vec<String>> {
    let mut cargo = workspace.cargo("metadata", &["--format-version=1", "--all-features"]);
    let metadata = process::read(&mut cargo).context("`cargo metadata --locked` failed")?;
    let metadata = serde_json::from_str(&metadata).context("reading Cargo's metadata")?;
    Ok(needing_more_than(env!("CARGO_PKG_RUST_VERSION"), &metadata))
}

fn needing_more_than(declared: &str, metadata: &Value) -> Vec<String> {
    let minor = |version: &str| version.split('.').nth(1)?.parse::<u32>().ok();
    let complaint = |package: &Value| {
        let (name, needed) = (package["name"].as_str()?, package["rust_version"].as_str()?);
        (minor(needed) > minor(declared)).then(|| {
            format!("Cargo.lock: {name} needs Rust {needed}, not {declared}; lock an older version")
        })
    };
    let packages = metadata["packages"].as_array().into_iter().flatten();
    packages.filter_map(complaint).collect()
}

fn version_after<'a>(text: &'a str, before: &str) -> Option<&'a str> {
    text.split_once(before)?.1.split(['"', '\r', '\n']).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_version_is_compared() {
        assert_eq!(version_after("a:1.2.30\nb", "a:"), Some("1.2.30"));
        assert_eq!(
            version_after("v = \"1.0.0-rc.1\"", "v = \""),
            Some("1.0.0-rc.1")
        );
        assert_eq!(version_after("other", "a:"), None);
    }

    #[test]
    fn only_a_crate_that_needs_a_newer_rust_is_reported() {
        let metadata = serde_json::json!({ "packages": [
            { "name": "silent", "rust_version": null },
            { "name": "equal", "rust_version": "1.90.0" },
            { "name": "newer", "rust_version": "1.100" },
        ]});
        assert_eq!(
            needing_more_than("1.90", &metadata),
            ["Cargo.lock: newer needs Rust 1.100, not 1.90; lock an older version"]
        );
    }
}
