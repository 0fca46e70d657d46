//! The client must not pull in the server.

use std::process::Command;

#[test]
fn the_dependency_tree_has_no_server_crates() {
    let tree = "tree --locked --package driftwood-client --all-features --edges normal,build --prefix none";
    let output = Command::new(env!("CARGO"))
        .args(tree.split(' '))
        .output()
        .expect("cargo starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let tree = String::from_utf8_lossy(&output.stdout);
    let names = tree
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect::<Vec<_>>();
    assert!(names.contains(&"driftwood-sync"), "{tree}");
    for banned in [
        "driftwood-relay",
        "axum",
        "jwt",
        "jsonwebtoken",
        "metrics",
        "prometheus",
        "opentelemetry",
    ] {
        assert_eq!(names.iter().find(|name| name.contains(banned)), None);
    }
}
