//! A workspace of many small records, with a writer that uploads closed documents and a reader that keeps them all.

use std::ops::Range;

use driftwood_crdt::{Doc, Edit, ReplicaId};
use driftwood_sync::{DocumentName, DocumentUpload, Keep};

use crate::world::{World, name};

pub(crate) const RELAY: usize = 0;
pub(crate) const WRITER: usize = 1;
pub(crate) const READER: usize = 2;

pub(crate) const CURSOR_KEY: [u64; 2] = [1, 2];

pub(crate) const SUBSCRIBE: u8 = 0x19;
pub(crate) const LISTING: u8 = 0x1b;
pub(crate) const FETCH: u8 = 0x1c;

pub(crate) struct Records {
    pub(crate) world: World,
    docs: Vec<Doc>,
}

pub(crate) fn record(number: usize) -> DocumentName {
    name(&format!("notes/{number}"))
}

impl Records {
    /// The world's counters then have the reader's first sync.
    pub(crate) fn new(count: usize) -> Self {
        let mut world = World::new(1);
        world.guarded = true;
        world.relay();
        world.device(&[RELAY], "ada", Keep::Opened);
        world.call(WRITER, |node, now| {
            node.close_workspace(now, crate::devices::PREFIX).collect()
        });
        world.sync_all();
        let id = |number: usize| (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let docs = (0..count).map(|it| Doc::new(ReplicaId::new(id(it))));
        let docs = docs.collect();
        let mut this = Self { world, docs };
        this.upload(0..count, |edit, number| {
            let title = format!("Issue {number} of the tracker");
            edit.map("fields").set("title", &*title).unwrap();
            edit.map("fields").set("state", "open").unwrap();
        });
        this.world.sync_all();
        this.world.update_catalog(RELAY, CURSOR_KEY);
        this.reset_counters();
        this.world.device(&[RELAY], "bob", Keep::All);
        this.world.take_updates(READER);
        this.world.sync_all();
        this
    }

    pub(crate) fn upload(&mut self, numbers: Range<usize>, change: impl Fn(&mut Edit<'_>, usize)) {
        let mut uploads = Vec::new();
        for number in numbers {
            let doc = &mut self.docs[number];
            let (since, own) = (doc.version().clone(), Some(doc.replica()));
            let mut edit = doc.edit(1_700_000_000_000);
            change(&mut edit, number);
            uploads.push(DocumentUpload {
                name: record(number),
                since,
                own,
                delta: edit.commit().encode().into(),
            });
        }
        for documents in uploads.chunks(128) {
            self.world.call(WRITER, |node, now| {
                node.upload(now, 0, documents.to_vec()).collect()
            });
            self.world.settle();
        }
    }

    pub(crate) fn set(&mut self, numbers: Range<usize>, state: &str) {
        self.upload(numbers, |edit, _| {
            edit.map("fields").set("state", state).unwrap();
        });
    }

    pub(crate) fn reset_counters(&mut self) {
        self.world.delivered.clear();
        self.world.bytes = 0;
    }

    pub(crate) fn count(&self, tag: u8) -> usize {
        self.world.delivered.get(&tag).copied().unwrap_or(0)
    }

    /// Asserts that the reader has the relay's content, and that no more frames and bytes were delivered.
    pub(crate) fn assert_synced_within(&self, frames_max: usize, bytes_max: usize) {
        let World { hosts, bytes, .. } = &self.world;
        assert!(self.world.status(READER).is_synced());
        for name in self.world.names(READER).into_iter().map(name) {
            assert_eq!(
                hosts[READER].canonical(&name),
                hosts[RELAY].canonical(&name)
            );
        }
        let frames: usize = self.world.delivered.values().sum();
        println!("{frames} frames, {bytes} bytes");
        assert!(
            frames <= frames_max && *bytes <= bytes_max,
            "{:x?}",
            self.world.delivered
        );
    }
}
