//! The window of documents that sync in the background.

use driftwood_client_core::{Command, Core, Goal, LocalCopy, OutboxEntry, Settings};
use driftwood_crdt::ReplicaId;
use driftwood_sync::{Config, DocumentName, NodeId, Role, Time};

/// Runs the core until it rests, and returns the documents that it asked for.
fn loads(core: &mut Core) -> Vec<DocumentName> {
    let (now, mut loads) = (Time::from_millis(1_000), Vec::new());
    loop {
        while let Some(command) = core.poll(now) {
            if let Command::Load { document, .. } = command {
                loads.push(document);
            }
        }
        if !core.advance(now) {
            return loads;
        }
    }
}

#[test]
fn document_that_the_app_opens_during_its_upload_leaves_the_window() {
    let settings = Settings {
        window: 1,
        wide_window: 1,
        ..Settings::BROWSER
    };
    let mut core = Core::new(Config::new(Role::Client, NodeId(1)), settings);
    let names = ["a", "b"].map(|name| DocumentName::new(name).unwrap());
    core.set_reachable(true);
    let entry = |document| OutboxEntry {
        document,
        has_other_grants: false,
    };
    core.outbox_read(names.clone().map(entry).into());
    assert_eq!(loads(&mut core), names[..1]);

    core.open(&names[0], &LocalCopy::default(), None);
    core.acquire(&names[0], Goal::Upload);
    assert_eq!(loads(&mut core), names[1..]);
}

#[test]
fn closing_documents_continue_their_uploads_only_while_the_window_has_room() {
    let settings = Settings {
        window: 1,
        ..Settings::BROWSER
    };
    let mut core = Core::new(Config::new(Role::Client, NodeId(1)), settings);
    let [first, second] = ["a", "b"].map(|name| DocumentName::new(name).unwrap());
    let copy = LocalCopy {
        version: [(ReplicaId::new(1), 1)].into_iter().collect(),
        ..LocalCopy::default()
    };
    for name in [&first, &second] {
        core.open(name, &copy, None);
        core.acquire(name, Goal::Upload);
        core.mark_unsent(name, &copy.version);
    }
    assert!(!core.continue_upload(&first), "no relay is reachable");
    core.set_reachable(true);
    assert!(core.continue_upload(&first));
    assert!(!core.continue_upload(&second));
}
