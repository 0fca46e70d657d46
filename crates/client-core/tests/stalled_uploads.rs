//! Background uploads that no relay acknowledges.

use driftwood_client_core::{Command, Core, LocalCopy, OutboxEntry, Settings};
use driftwood_crdt::ReplicaId;
use driftwood_sync::{Config, DocumentName, NodeId, Role, Time};

/// Runs the core until it rests, as a shell whose outbox always lists `names`. Returns the number of documents that it loaded.
fn run(core: &mut Core, now: Time, names: &[DocumentName]) -> usize {
    let copy = LocalCopy {
        version: [(ReplicaId::new(1), 1)].into_iter().collect(),
        ..LocalCopy::default()
    };
    let entry = |name: &DocumentName| OutboxEntry {
        document: name.clone(),
        has_other_grants: false,
    };
    let mut loads = 0;
    loop {
        while let Some(command) = core.poll(now) {
            match command {
                Command::ReadOutbox => core.outbox_read(names.iter().map(entry).collect()),
                Command::Load { document, .. } => {
                    core.open(&document, &copy, None);
                    loads += 1;
                }
                Command::Unload { document, .. } => drop(core.close(&document)),
                _ => {}
            }
        }
        if !core.advance(now) {
            return loads;
        }
    }
}

#[test]
fn background_work_ends_after_each_stalled_upload_had_one_turn() {
    for count in [1, 17, 40] {
        let name = |index| DocumentName::new(&format!("doc{index}")).unwrap();
        let names: Vec<_> = (0..count).map(name).collect();
        let mut core = Core::new(Config::new(Role::Client, NodeId(1)), Settings::BROWSER);
        core.set_reachable(true);
        core.upload();
        let mut loads = run(&mut core, Time::from_millis(1_000), &names);
        while core.has_background_work() && loads <= count {
            let now = core.next_deadline().unwrap();
            loads += run(&mut core, now, &names);
        }
        assert_eq!(loads, count);

        let next_round = core.next_deadline().unwrap();
        assert!(run(&mut core, next_round, &names) > 0);
    }
}
