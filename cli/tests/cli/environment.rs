//! The developer's environment does not affect the tests.

use std::process::Command;

/// Reruns a test in a child process, because changing this process's environment would affect the other tests.
#[test]
fn developer_variables_do_not_reach_the_command() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let missing = folder.path().join("missing");
    let output = Command::new(std::env::current_exe().expect("the test binary"))
        .args(["--exact", "sync::named_sync_includes_the_notebook"])
        .env("DRIFTWOOD_TOKEN_FILE", &missing)
        .env("DRIFTWOOD_CA", &missing)
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}");
}
