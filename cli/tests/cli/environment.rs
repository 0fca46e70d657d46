//! The developer's environment does not affect the tests.

use std::process::Command;

/// Reruns a test in a child process, because changing this process's environment would affect the other tests.
#[test]
fn developer_environment_variables_do_not_affect_the_tested_command() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let missing = folder.path().join("missing");
    let output = Command::new(std::env::current_exe().expect("the test binary"))
        .args(["--exact", "sync::syncing_one_note_also_syncs_the_note_list"])
        .env("DRIFTWOOD_TOKEN_FILE", &missing)
        .env("DRIFTWOOD_CA", &missing)
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}");
}
