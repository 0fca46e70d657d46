//! In every kind of container, garbage collection can resume after a reload, and collected tombstones can be restored.

use crate::support::{self, Step, World};
use driftwood_crdt::{Doc, ReplicaId};
use proptest::prelude::*;

proptest! {
    #![proptest_config(crate::testing::cases(32))]

    #[test]
    fn any_remote_edit_merges_after_tombstones_are_restored(
        edits in prop::collection::vec((0..28u8, 0..99usize, 0..99usize), 20..200),
    ) {
        let mut world = World::new(2);
        let (before, after) = edits.split_at(edits.len() * 3 / 4);
        for &(what, b, c) in before {
            world.step(&Step::Edit(c / 50, what, 0, b, c));
            if b % 5 == 0 {
                world.step(&Step::Sync(b % 2, 1 - b % 2));
            }
        }
        let writer = &mut world.docs[0];
        prop_assert_eq!(writer.collect_garbage(0, 10, &[]), 0);
        let load = |doc: &Doc| Doc::load(ReplicaId::new(9), &doc.save()).unwrap();
        let mut collected = load(writer);
        collected.set_tombstone_ages(&writer.tombstone_ages()).unwrap();
        prop_assert_eq!(collected.collect_garbage(9, 10, &[]), 0);
        let count = collected.collect_garbage(10, 10, &[]);
        prop_assert_eq!(count, load(writer).collect_garbage(0, 0, &[]));

        for copy in [&mut load(&collected), &mut collected] {
            prop_assert_eq!(copy.restore_tombstones(&writer.whole()), Ok(count > 0));
            prop_assert_eq!(copy.restore_tombstones(&writer.whole()), Ok(false));
            prop_assert_eq!(copy.encode_whole(), writer.encode_whole());
            copy.assert_invariants();
        }
        for &(what, b, c) in after {
            let _ = support::edit(writer, |doc| doc.edit(1 << 30), what, 0, b, c);
            collected.merge(&writer.delta_since(collected.version())).unwrap();
        }
        prop_assert_eq!(collected.to_value(), writer.to_value());
        prop_assert_eq!(collected.canonical(), writer.canonical());
    }

    #[test]
    fn gc_keeps_live_elements_despite_arbitrary_tombstone_ages(ages in prop::collection::vec(0..4u8, 0..20)) {
        let mut doc = Doc::new(ReplicaId::new(0));
        doc.edit(0).text("t").insert(0, "alive").unwrap();
        let _ = doc.set_tombstone_ages(&ages);
        prop_assert_eq!(doc.collect_garbage(100, 1, &[]), 0);
    }
}
