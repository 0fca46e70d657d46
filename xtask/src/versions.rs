//! Checks that the files which repeat the release's version agree with `Cargo.toml`.

use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::fs;

/// Each file, and the text that precedes the version in it.
const PLACES: [(&str, &str); 6] = [
    ("package.json", "\"version\": \""),
    ("wasm/package.json", "\"version\": \""),
    ("web-demo/package.json", "\"version\": \""),
    (
        "bench/Cargo.lock",
        "name = \"driftwood-crdt\"\nversion = \"",
    ),
    ("fuzz/Cargo.lock", "name = \"driftwood-crdt\"\nversion = \""),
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
}
