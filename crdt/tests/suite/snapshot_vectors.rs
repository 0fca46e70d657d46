//! Stored snapshots that native and WebAssembly builds must both load.

use crate::testing::test;
use driftwood_crdt::{Doc, ReplicaId};

/// The file was saved by a native build of release 0.1.0, with a list chunk and two map chunks.
#[test]
fn native_snapshot_loads_on_every_target() {
    let saved = include_bytes!("../../../tests/vectors/snapshot-native-chunks.bin");
    assert_eq!(saved[9..11], [0x20, 3], "three chunks");
    let mut doc = Doc::load(ReplicaId::new(2), saved).unwrap();
    for len in [2_100, 2_101] {
        let (list, map) = (doc.list("list"), doc.map("map"));
        let ints = list.iter().map(|item| item.as_int().unwrap());
        assert!(ints.eq((0..len).map(|i| i % 7)));
        for i in 0..len {
            let item = map.get(&format!("k{i:04}")).unwrap();
            assert_eq!(item.as_int(), Some(i % 7));
        }
        doc.edit(0).list("list").push(0).unwrap();
        doc.edit(0).map("map").set("k2100", 0).unwrap();
        doc = Doc::load(ReplicaId::new(2), &doc.save()).unwrap();
    }
}
