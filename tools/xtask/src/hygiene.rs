//! Checks project rules that no linter covers: module import order, machine-specific paths, leftover debug code and
//! outdated lock files.

use crate::workspace::Workspace;
use crate::{cycles, layers, process, versions};
use anyhow::{Context, Result, bail};
use std::ffi::OsStr;
use std::fs;
use std::path::Path;

/// A source file with more non-test lines than this gets a notice. It is never an error, because a hard limit
/// encourages splitting one concern over several files.
const LONG_FILE: usize = 700;
/// The crates whose manifest must declare the order in which their modules may import each other.
const LAYERED: [&str; 8] = [
    "crdt",
    "crates/sync",
    "crates/client-core",
    "crates/net",
    "crates/store",
    "crates/client",
    "relay",
    "wasm",
];
const SOURCES: [&str; 7] = ["rs", "ts", "tsx", "js", "mjs", "css", "html"];
const TEXTS: [&str; 7] = ["md", "toml", "json", "yml", "yaml", "sh", "svg"];
/// Generated files.
const GENERATED: [&str; 2] = ["package-lock.json", "Cargo.lock"];
/// This file is exempt, because it contains the forbidden strings.
const THIS: &str = "tools/xtask/src/hygiene.rs";

/// Prefixes of machine-specific paths.
const MACHINE_FOLDERS: [&str; 4] = ["/root/", "/home/", "/Users/", "/tmp/"];
const LEFTOVERS: [&str; 6] = ["TODO", "FIXME", "XXX", "todo!(", "unimplemented!(", "dbg!("];

/// Checks every file that git tracks or does not ignore.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let listed = process::read(workspace.command("git").args([
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
    ]));
    let Some(listed) = listed else {
        println!("Skipped: not a git work tree");
        return Ok(());
    };
    let mut complaints = Vec::new();
    let mut files = 0;
    for name in listed.lines() {
        // A file that was deleted and not yet committed is still listed.
        let Ok(text) = fs::read_to_string(workspace.root().join(name)) else {
            continue;
        };
        files += 1;
        complaints.extend(look_at(name, &text));
    }
    for folder in LAYERED {
        complaints.extend(layers::violations(&workspace.path(folder))?);
    }
    complaints.extend(cycles::violation(&workspace.path("wasm"), "runtime")?);
    complaints.extend(versions::mismatches(workspace)?);
    complaints.extend(versions::too_recent(workspace)?);
    for complaint in &complaints {
        println!("  {complaint}");
    }
    if !complaints.is_empty() {
        bail!("{} hygiene violations", complaints.len());
    }
    println!("{files} files checked");
    lock_files_are_current(workspace)
}

fn look_at(name: &str, text: &str) -> Vec<String> {
    let mut complaints = Vec::new();
    let file = name.rsplit('/').next().unwrap_or(name);
    if GENERATED.contains(&file) {
        if file == "package-lock.json" && text.contains("\"resolved\": \"http") {
            complaints.push(format!(
                "{name}: contains registry URLs; keep .npmrc and run npm install"
            ));
        }
        return complaints;
    }
    let extension = Path::new(name)
        .extension()
        .and_then(OsStr::to_str)
        .unwrap_or("");
    let is_source = SOURCES.contains(&extension);
    if name == THIS || !(is_source || TEXTS.contains(&extension)) {
        return complaints;
    }
    let lines = if is_source {
        lines_that_count(name, text)
    } else {
        0
    };
    if lines > LONG_FILE {
        println!("  Note: {name} has {lines} lines; check that it has a single responsibility");
    }
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(folder) = MACHINE_FOLDERS
            .iter()
            .find(|folder| starts_a_path(line, folder))
        {
            complaints.push(format!(
                "{name}:{number}: {folder} is a machine-specific path"
            ));
        }
        if let Some(word) = LEFTOVERS.iter().find(|word| stands_alone(line, word)) {
            complaints.push(format!("{name}:{number}: leftover {word}"));
        }
    }
    complaints
}

/// Counts a file's lines, excluding tests.
fn lines_that_count(name: &str, text: &str) -> usize {
    let is_test = name.split('/').any(|part| {
        matches!(part, "tests" | "e2e" | "tests.rs")
            || part.contains(".test.")
            || part.contains(".spec.")
    });
    if is_test {
        return 0;
    }
    let tests = text.find("\n#[cfg(test)]\nmod tests");
    text[..tests.unwrap_or(text.len())].lines().count()
}

/// Whether the line contains a path that starts with `folder`. A match in the middle of a path does not count.
fn starts_a_path(line: &str, folder: &str) -> bool {
    let in_a_path = |c: char| c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '}' | '*' | '~');
    line.match_indices(folder)
        .any(|(at, _)| !line[..at].ends_with(in_a_path))
}

fn stands_alone(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let joined = |c: char| c.is_alphanumeric() || c == '_';
        let is_a_part = line[..at].ends_with(joined)
            || (word.ends_with(joined) && line[at + word.len()..].starts_with(joined));
        !is_a_part
    })
}

/// `npm ci` refuses a lock file that does not match the manifests, which would break every fresh clone.
fn lock_files_are_current(workspace: &Workspace) -> Result<()> {
    process::read(&mut workspace.npm(&["ci", "--dry-run", "--no-audit", "--no-fund"]))
        .map(|_| println!("package-lock.json matches the manifests"))
        .context("package-lock.json does not match the manifests: run `npm install`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_paths_match_only_at_the_start_of_a_path() {
        assert!(starts_a_path("cd /root/project", "/root/"));
        assert!(starts_a_path("\"/home/ada/notes\"", "/home/"));
        assert!(!starts_a_path("https://example.org/home/page", "/home/"));
        assert!(!starts_a_path("src/root/item.rs", "/root/"));
    }

    #[test]
    fn leftover_debug_markers_are_detected_only_as_whole_words() {
        assert!(stands_alone("// TODO: later", "TODO"));
        assert!(stands_alone("    dbg!(x)", "dbg!("));
        assert!(!stands_alone("const TODOS: &str", "TODO"));
    }

    #[test]
    fn line_count_excludes_tests() {
        let text = "fn a() {}\n\n#[cfg(test)]\nmod tests {\n}\n";
        assert_eq!(lines_that_count("crdt/src/a.rs", text), 1);
        assert_eq!(lines_that_count("crdt/tests/a.rs", text), 0);
        assert_eq!(lines_that_count("web-demo/src/list.test.ts", text), 0);
        assert_eq!(lines_that_count("crdt/src/latest.rs", text), 1);
    }
}
