//! Checks a backend's durability guarantees against a power loss at every point of a workload.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{Delta, Doc, ReplicaId};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RelayId, Time};

use super::fault_disk::{Acknowledged, DurableState, FaultDisk, Image, LOSSES, Op, Rng};
use crate::store::Store;

const DOCUMENTS: [&str; 3] = ["trip", "work", "notes"];

/// Opens a store on a simulated disk.
type Open = fn(&FaultDisk) -> Box<dyn Store>;

fn name(text: &str) -> DocumentName {
    DocumentName::new(text).expect("a name")
}

/// A document that the test edits, and its expected encoded state at every version that it has had.
struct Author {
    doc: Doc,
    states: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Author {
    fn new(replica: u64) -> Self {
        let mut author = Self {
            doc: Doc::new(ReplicaId::new(replica)),
            states: BTreeMap::new(),
        };
        author.remember();
        author
    }

    fn remember(&mut self) {
        let version = self.doc.version().encode();
        self.states.insert(version, self.doc.canonical());
    }

    fn write(&mut self, length: u64) -> Delta {
        let text: String = (0..length)
            .map(|at| char::from(b'a' + (at * 7 % 26) as u8))
            .collect();
        let mut edit = self.doc.edit(1_000);
        edit.text("body").insert(0, &text).expect("fits");
        let delta = edit.commit();
        self.remember();
        delta
    }
}

/// Runs a random mix of the store operations that a relay uses. Returns the disk trace and the documents.
fn work(open: Open, steps: u64, rng: &mut Rng) -> (Vec<Op>, Vec<Author>) {
    let world = FaultDisk::default();
    let store = open(&world);
    let mut authors: Vec<Author> = (1..=3).map(Author::new).collect();
    let mut promise = Acknowledged::default();
    let mut owners = [0; DOCUMENTS.len()];
    for step in 0..steps {
        // The first document gets the most writes. The third gets none after the first third of the steps.
        let at = [0, 0, 0, 1, 1, 2][rng.roll(if step < steps / 3 { 6 } else { 5 }) as usize];
        let length = if rng.roll(12) == 0 {
            rng.roll(900) + 1
        } else {
            rng.roll(30) + 1
        };
        let document = name(DOCUMENTS[at]);
        let delta = authors[at].write(length);
        if rng.roll(40) == 0 {
            let replica = ReplicaId::new(100 + step);
            store.bind(&document, replica, "ada").expect("bound");
            owners[at] += 1;
        }
        store
            .append(&document, &delta.encode(), delta.to())
            .expect("appended");
        promise
            .versions
            .insert(document.clone(), authors[at].doc.version().clone());
        if rng.roll(3) == 0 {
            store.flush().expect("flushed");
            promise.owners = owners.iter().sum();
            world.act(Op::Acknowledged(promise.clone()));
            store.tidy().expect("tidied");
        }
        if rng.roll(25) == 0 {
            store.checkpoint(&document).expect("checkpointed");
        }
        if rng.roll(50) == 0 {
            store.flush().expect("flushed");
            // Until the purge is flushed, the document may or may not survive a power loss.
            owners[at] = 0;
            promise.owners = promise.owners.min(owners.iter().sum());
            promise.versions.remove(&document);
            world.act(Op::Acknowledged(promise.clone()));
            purge(&*store, &document, step);
            let old = authors[at].doc.replica();
            promise.gone.push((document, old));
            world.act(Op::Acknowledged(promise.clone()));
            if rng.roll(2) == 0 {
                assert!(store.scrub().expect("scrubbed"), "nothing is damaged");
            }
            let states = std::mem::take(&mut authors[at].states);
            authors[at] = Author::new(10_000 + step);
            authors[at].states.extend(states);
        }
    }
    drop(store);
    let trace = world.trace();
    (trace, authors)
}

/// Purges a document and flushes the store.
fn purge(store: &dyn Store, document: &DocumentName, step: u64) {
    let mark = PurgeRecord {
        id: PurgeId::of(document),
        count: 2 * step + 1,
        time: Time::from_millis(step),
        by: RelayId(1),
        relays: driftwood_crdt::ordered::BTreeMap::new(),
    };
    store.mark(&mark).expect("marked");
    store.purge(&BTreeSet::from([mark.id])).expect("purged");
    store.flush().expect("flushed");
    assert_eq!(store.version(document).expect("readable"), None);
}

/// Opens a store on an image, checks the durability guarantees, and appends to each document. Returns the disk and the
/// documents, for a second power loss.
fn check(
    open: Open,
    image: Image,
    promise: &Acknowledged,
    authors: &[Author],
) -> (FaultDisk, Vec<Author>) {
    let world = FaultDisk::of(image);
    let store = open(&world);
    assert!(store.owners().expect("read").len() >= promise.owners);
    let marks = store.marks().expect("read");
    for (document, replica) in &promise.gone {
        let id = PurgeId::of(document);
        assert!(
            marks.iter().any(|mark| mark.id == id),
            "a purge record was lost"
        );
        let version = store.version(document).expect("not damaged");
        let seq = version.map_or(0, |version| version.get(*replica));
        assert_eq!(seq, 0, "purged content reappeared");
    }
    let mut found = Vec::new();
    for (document, author) in DOCUMENTS.iter().zip(authors) {
        let document = name(document);
        let version = store.version(&document).expect("not damaged");
        let version = version.unwrap_or_default();
        if let Some(promised) = promise.versions.get(&document) {
            assert!(version.includes(promised), "lost an acknowledged change");
        }
        let doc = replay(&*store, &document);
        assert_eq!(doc.version(), &version);
        let state = author.states.get(&version.encode());
        let state = state.expect("a state that the document once had");
        assert!(*state == doc.canonical(), "wrong content at this version");
        let states = author.states.clone();
        found.push(Author { doc, states });
    }
    // The recovered store must accept further writes.
    let mut promise = promise.clone();
    for (document, author) in DOCUMENTS.iter().zip(&mut found) {
        let document = name(document);
        drop(
            author
                .doc
                .set_replica(ReplicaId::new(1_000 + author.states.len() as u64)),
        );
        let delta = author.write(60);
        store
            .append(&document, &delta.encode(), delta.to())
            .expect("appended");
        promise
            .versions
            .insert(document, author.doc.version().clone());
        store.flush().expect("flushed");
        world.act(Op::Acknowledged(promise.clone()));
        store.tidy().expect("tidied");
    }
    drop(store);
    (world, found)
}

fn replay(store: &dyn Store, document: &DocumentName) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(u64::MAX));
    for delta in store.load(document).expect("not damaged") {
        let delta = Delta::decode(&delta).expect("a valid delta");
        doc.merge(&delta).expect("no gap");
    }
    doc
}

/// `DRIFTWOOD_POWER_CUTS` sets the number of workloads. Each yields a few thousand disk images.
fn rounds() -> u64 {
    let rounds = std::env::var("DRIFTWOOD_POWER_CUTS").ok();
    rounds.and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Simulates a power loss after every disk operation of a workload of `steps` steps. One in every `again_every`
/// disk images gets a second power loss during or after its recovery. Returns the number of images checked.
pub(crate) fn cut_at_every_moment(open: Open, steps: u64, again_every: u64) -> u64 {
    let mut images = 0;
    for round in 0..rounds() {
        let mut rng = Rng(0x9e37_79b9_7f4a_7c15 ^ (round << 20));
        let (trace, authors) = work(open, steps, &mut rng);
        let mut platter = DurableState::default();
        for (at, op) in trace.iter().enumerate() {
            platter.follow(op);
            // Try every kind of loss just before and after a sync, and one kind elsewhere.
            let near = |op: Option<&Op>| matches!(op, Some(Op::Sync(_) | Op::SyncNames));
            let losses = if near(Some(op)) || near(trace.get(at + 1)) {
                LOSSES.to_vec()
            } else {
                vec![LOSSES[at % LOSSES.len()]]
            };
            for loss in losses {
                images += 1;
                let image = platter.image(loss, &mut rng);
                let again = images % again_every == 0;
                let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                    let left = image.clone();
                    let (world, found) = check(open, image, &platter.promise, &authors);
                    if again {
                        let mut platter = DurableState::of(left, platter.promise.clone());
                        let trace = world.trace();
                        for op in &trace[..rng.roll(trace.len() as u64 + 1) as usize] {
                            platter.follow(op);
                        }
                        let loss = LOSSES[rng.roll(LOSSES.len() as u64) as usize];
                        let image = platter.image(loss, &mut rng);
                        check(open, image, &platter.promise, &found);
                    }
                }));
                let ok = checked.is_ok();
                assert!(ok, "round {round}, cut after operation {at}, {loss:?}");
                images += u64::from(again);
            }
        }
        println!("round {round}: {} operations, {images} images", trace.len());
    }
    images
}
