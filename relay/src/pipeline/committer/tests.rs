use std::sync::{Condvar, Mutex};
use std::time::Duration;

use driftwood_crdt::{Doc, MergeError};
use driftwood_store::{MemoryStore, Owner, Stored, empty_document};

use super::load::with_anchors;
use super::*;
use crate::builds::set_aside::{Place, SetAside};

fn builds() -> Builds {
    Builds::new(400 << 20, 20 << 20, SetAside::open(Place::Memory))
}

/// A gate that blocks every thread calling `pass` while it is shut.
#[derive(Default)]
struct Gate {
    shut: Mutex<bool>,
    opened: Condvar,
    waiting: AtomicBool,
}

impl Gate {
    fn set(&self, shut: bool) {
        *self.shut.lock().expect("not poisoned") = shut;
        self.opened.notify_all();
    }

    fn pass(&self) {
        let shut = self.shut.lock().expect("not poisoned");
        self.waiting.store(*shut, Ordering::Relaxed);
        drop(self.opened.wait_while(shut, |shut| *shut));
    }

    fn wait_for_one(&self) {
        while !self.waiting.load(Ordering::Relaxed) {
            thread::yield_now();
        }
    }
}

/// A store whose flushes and loads can be blocked.
#[derive(Default)]
struct Gated {
    inner: MemoryStore,
    flushes: Gate,
    loads: Gate,
}

impl Store for Gated {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        self.inner.documents()
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError> {
        self.inner.version(document)
    }

    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        self.inner.append(document, delta, to)
    }

    fn bind(&self, _: &DocumentName, _: ReplicaId, _: &str) -> Result<(), StoreError> {
        Ok(())
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        self.inner.owners()
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.flushes.pass();
        Ok(())
    }

    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError> {
        self.loads.pass();
        self.inner.load_some(document, version, bytes_max)
    }

    fn due(&self) -> Vec<DocumentName> {
        Vec::new()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.inner.checkpoint(document)
    }
}

#[test]
fn load_returns_deltas_only_after_they_are_flushed() {
    let gated = Arc::new(Gated::default());
    let store: Arc<dyn Store> = Arc::clone(&gated) as Arc<dyn Store>;
    let (committer, mut results) =
        Committer::start(&store, &Arc::new(builds()), &Arc::default(), false, |_| {
            Ok(())
        })
        .expect("threads start");
    let document = DocumentName::new("trip").expect("a name");
    let mut doc = Doc::new(ReplicaId::new(7));
    let mut edit = doc.edit(1_000);
    edit.text("body").insert(0, "not safe yet").expect("fits");
    let delta = edit.commit();

    // A load is in progress when a delta is appended, and the flush of that delta is blocked.
    gated.loads.set(true);
    gated.flushes.set(true);
    committer.ask(Task::Load {
        link: LinkId(1),
        document: document.clone(),
        since: VersionVector::new(),
        extra: Extra::None,
    });
    gated.loads.wait_for_one();
    committer.ask(Task::Append {
        document,
        delta: delta.encode().into(),
        from: delta.from().clone(),
        to: delta.to().clone(),
        taken: Instant::now(),
    });
    gated.flushes.wait_for_one();
    gated.loads.set(false);
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_millis(50) {
        assert!(results.try_recv().is_err(), "an answer before the sync");
        thread::yield_now();
    }

    gated.flushes.set(false);
    committer.join();
    let mut read = 0;
    while let Some(done) = results.blocking_recv() {
        if let Done::Loaded { deltas, .. } = done {
            read += deltas.len();
        }
    }
    assert_eq!(read, 1);
}

#[test]
fn insert_concurrent_with_erase_reaches_all_replicas() {
    let [mut ada, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
    let note = |doc: &mut Doc, at, text| {
        let mut edit = doc.edit(1_000);
        edit.map("notes")
            .text("n1")
            .insert(at, text)
            .expect("in range");
        edit.commit()
    };
    let made = note(&mut ada, 0, "Hello");
    ben.merge(&made).expect("merged");
    let mut edit = ada.edit(2_000);
    assert!(edit.map("notes").erase("n1").expect("the key exists"));
    let erased = edit.commit();
    let typed = note(&mut ben, 5, " from Ben");
    let Err(MergeError::MissingAnchors { anchors }) = ada.merge(&typed) else {
        panic!("the erasure should have dropped Ada's tombstones");
    };

    let log = [made, erased, typed].map(|delta| delta.encode());
    let mut merged = empty_document();
    for bytes in &log {
        merged.merge_without_events(bytes).expect("merged");
    }
    let checkpoint = [merged.encode_whole()];
    let name = DocumentName::new("n").expect("a name");
    for log in [&log[..], &checkpoint] {
        let store = MemoryStore::default();
        let mut newcomer = empty_document();
        for bytes in log {
            newcomer.merge_without_events(bytes).expect("merged");
            let to = newcomer.version();
            store.append(&name, bytes, to).expect("appended");
        }
        let sent = with_anchors((&store, &builds()), &name, ada.version(), &anchors);
        let sent = sent.expect("readable").expect("a small document");
        let mut copy = ada.clone();
        copy.merge_without_events(&sent[0])
            .expect("the delta includes its anchors");
        for doc in [&copy, &newcomer] {
            assert!(doc.map("notes").is_empty());
            assert_eq!(doc.hidden_edits()[0].content, " from Ben".into());
        }
    }
}

/// Records under a retired key leave the relay with the next checkpoint.
#[test]
fn an_encrypted_document_gets_its_next_checkpoint_within_two_seconds() {
    let rest_ms = |name: &str, checkpoint_ms| {
        let name = DocumentName::new(name).expect("the name is valid");
        rest_after(&name, Duration::from_millis(checkpoint_ms)).as_millis()
    };
    assert_eq!(rest_ms("team.e2ee/note", 10), 200);
    assert_eq!(rest_ms("team.e2ee/note", 1_000), 2_000);
    assert_eq!(rest_ms("team/note", 1_000), 20_000);
    // A slow checkpoint must still leave the thread half of its time.
    assert_eq!(rest_ms("team.e2ee/note", 5_000), 5_000);
}
