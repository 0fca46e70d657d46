//! Large ordinary documents: a relay takes what fits, and a document that is too large recovers by deletions.

use std::ops::Range;
use std::path::Path;

use driftwood_crdt::{Delta, Doc, ReplicaId, Value};
use driftwood_store::{LogStore, Store as _};
use driftwood_sync::{ErrorCode, Message};

use super::MEMORY;
use super::content::decoded_size;
use super::scene::{Scene, exchange};
use super::socket::Link;
use crate::hostile::open;
use crate::support::{name, noise};

const REPLICA: u64 = 1_000;

fn shape_id(number: u32) -> String {
    format!("{number:08}{}", noise(number, 28))
}

/// Adds rectangles of a drawing app, with 24 fields each, and returns the delta.
fn draw(doc: &mut Doc, numbers: Range<u32>) -> Vec<u8> {
    let mut edit = doc.edit(0);
    for number in numbers {
        let (mut shapes, id) = (edit.map("shapes"), shape_id(number));
        let mut shape = shapes.map(&id);
        let position = f64::from(number) * 1.5;
        let fields: [(&str, Value); 24] = [
            ("id", id.as_str().into()),
            ("type", "rectangle".into()),
            ("x", position.into()),
            ("y", (position / 7.0).into()),
            ("width", 80.into()),
            ("height", 40.into()),
            ("angle", 0.into()),
            ("strokeColor", "#1e1e1e".into()),
            ("backgroundColor", "#a5d8ff".into()),
            ("fillStyle", "solid".into()),
            ("strokeWidth", 2.into()),
            ("strokeStyle", "solid".into()),
            ("roughness", 1.into()),
            ("opacity", 100.into()),
            ("groupIds", Value::List(Vec::new())),
            ("frameId", Value::Null),
            ("index", "a0".into()),
            ("roundness", Value::List(vec!["type".into(), 3.into()])),
            ("seed", i64::from(number).into()),
            ("version", 1.into()),
            ("isDeleted", false.into()),
            ("boundElements", Value::Null),
            ("link", Value::Null),
            ("locked", false.into()),
        ];
        for (key, value) in fields {
            shape.set(key, value).expect("within limits");
        }
    }
    edit.commit_encoded()
}

fn delete(doc: &mut Doc, numbers: Range<u32>) -> Vec<u8> {
    let mut edit = doc.edit(0);
    for number in numbers {
        assert_eq!(edit.map("shapes").delete(&shape_id(number)), Ok(true));
    }
    edit.commit_encoded()
}

/// Uploads a delta that leads to the version of `doc`. Returns `false` if the relay refuses it for its size.
async fn is_stored(scene: &Scene, doc: &Doc, delta: &[u8]) -> bool {
    let link = Link::connect(scene.address, &scene.token).await;
    let mut message = open(1, "board", Some(REPLICA));
    if let Message::Open { version, .. } = &mut message {
        *version = Delta::span(delta).expect("a delta").0;
    }
    link.say(&message);
    link.upload(1, delta);
    let replies = link
        .until("a decision", |it| {
            it.acknowledged.includes(doc.version()) || !it.errors.is_empty()
        })
        .await;
    let refusals = replies.count(ErrorCode::LIMIT_DOCUMENT_SIZE);
    assert_eq!(replies.errors.len(), refusals, "{replies:?}");
    refusals == 0
}

/// Sends a request while the second user is served, and returns its JSON.
async fn ask(scene: &Scene, line: &str) -> serde_json::Value {
    let request = async {
        let request = exchange(scene.address, &scene.token, line, &[]);
        tokio::join!(request, scene.serve_second_user()).0
    };
    let (status, text) = scene.item(line, request).await;
    assert_eq!(status, 200, "{line}: {text}");
    serde_json::from_str(&text).expect("JSON")
}

async fn count_shapes(scene: &Scene, line: &str) -> usize {
    let json = ask(scene, line).await;
    json["shapes"].as_object().expect("a map").len()
}

/// The relay stores, checkpoints and reads the board, and reads and restores a version of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_board_of_30_000_shapes_is_served_with_its_history_in_512_mib() -> anyhow::Result<()> {
    let shapes = 30_000;
    let mut data = None;
    let flags = ["--history", "board", "--history-idle", "1h"];
    let scene = Scene::start(MEMORY, &flags, |it| data = Some(it.to_owned())).await;
    let mut doc = Doc::new(ReplicaId::new(REPLICA));
    let upload = async {
        for first in (0..shapes).step_by(1_000) {
            let delta = draw(&mut doc, first..first + 1_000);
            assert!(is_stored(&scene, &doc, &delta).await, "at {first} shapes");
        }
    };
    scene.item("upload", upload).await;
    eprintln!("decoded size: {} MiB", decoded_size(&doc) >> 20);
    let listing = ask(&scene, "GET /api/history?document=board").await;
    let id = listing["versions"][0]["id"].as_str().expect("a version");

    // An erasure forces a checkpoint, and a rewrite of the history.
    let mut edit = doc.edit(0);
    edit.map("shapes").erase(&shape_id(0))?;
    let erasure = edit.commit_encoded();
    assert!(is_stored(&scene, &doc, &erasure).await);
    let deletion = delete(&mut doc, 1..101);
    assert!(is_stored(&scene, &doc, &deletion).await);
    let left = shapes as usize - 1;
    assert_eq!(
        count_shapes(&scene, "GET /api/documents/board").await,
        left - 100
    );
    let listing = ask(&scene, "GET /api/history?document=board").await;
    assert_eq!(listing["versions"].as_array().map(Vec::len), Some(2));
    assert!(listing["stopped"].is_null(), "{listing}");

    let version = format!("/api/history/versions/{id}");
    let read = format!("GET {version}?document=board");
    assert_eq!(count_shapes(&scene, &read).await, left);
    ask(&scene, &format!("POST {version}/restore?document=board")).await;
    assert_eq!(count_shapes(&scene, "GET /api/documents/board").await, left);

    let _folder = scene.stop().await;
    let log = LogStore::open(&data.expect("a folder"))?.load(&name("board"))?;
    assert!(log.len() <= 3, "a checkpoint has merged the upload");
    Ok(())
}

/// Stores a delta before the relay starts, as an earlier release or a relay with more memory would have.
fn store(data: &Path, doc: &Doc, delta: &[u8]) {
    let store = LogStore::open(data).expect("a store");
    store
        .append(&name("board"), delta, doc.version())
        .expect("stored");
    store.flush().expect("flushed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_board_beyond_the_limit_accepts_deletions_and_recovers_by_them() {
    const MEMORY: usize = 256 << 20;
    let mut doc = Doc::new(ReplicaId::new(REPLICA));
    let board = draw(&mut doc, 0..20_000);
    let scene = Scene::start(MEMORY, &[], |data| store(data, &doc, &board)).await;
    assert!(decoded_size(&doc) > MEMORY / 16 * 3);

    let deletion = delete(&mut doc, 0..100);
    assert!(is_stored(&scene, &doc, &deletion).await);
    let stored = doc.version().clone();
    let refused = draw(&mut doc, 20_000..22_000);
    assert!(!is_stored(&scene, &doc, &refused).await);

    // The device sends its refused shapes again, together with the deletion that makes room for them.
    delete(&mut doc, 100..10_000);
    assert!(is_stored(&scene, &doc, &doc.encode_since(&stored)).await);
    let more = draw(&mut doc, 22_000..23_000);
    assert!(is_stored(&scene, &doc, &more).await);
    assert_eq!(
        count_shapes(&scene, "GET /api/documents/board").await,
        13_000
    );
}

/// The relay measures a stored table before it accepts the first write after a start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_compresses_well_stays_writable_in_256_mib() {
    let mut doc = Doc::new(ReplicaId::new(REPLICA));
    let mut edit = doc.edit(0);
    for number in 0..20_000 {
        let mut rows = edit.list("rows");
        let mut row = rows.insert_map(number).expect("the end");
        for column in ["done", "paid", "sent"] {
            row.set(column, false).expect("within limits");
        }
    }
    let table = edit.commit_encoded();
    assert!(table.len() >= 177 << 10, "{}", table.len());
    let scene = Scene::start(256 << 20, &[], |data| store(data, &doc, &table)).await;
    let more = draw(&mut doc, 0..1);
    assert!(is_stored(&scene, &doc, &more).await);
}

/// Adds a batch of content to a document, and returns the delta.
type Batch = fn(&mut Doc, Range<u32>) -> Vec<u8>;

/// The kinds of content on the limits page, each with its unit and the units in a batch.
const CONTENTS: [(&str, u32, Batch); 4] = [
    ("KB of text", 500, |doc, numbers| {
        let (end, text) = (
            doc.text("t").len(),
            noise(numbers.start, 1_000 * numbers.len()),
        );
        let mut edit = doc.edit(0);
        edit.text("t").insert(end, &text).expect("the end");
        edit.commit_encoded()
    }),
    ("shapes", 500, draw),
    ("rows of five strings", 1_000, |doc, numbers| {
        let mut edit = doc.edit(0);
        for number in numbers {
            let mut rows = edit.list("rows");
            let mut row = rows.insert_map(number as usize).expect("the end");
            for column in ["name", "city", "status", "amount", "due"] {
                row.set(column, noise(number, 8)).expect("within limits");
            }
        }
        edit.commit_encoded()
    }),
    ("strings of 20 bytes", 10_000, |doc, numbers| {
        let mut edit = doc.edit(0);
        for number in numbers {
            edit.list("l")
                .push(noise(number, 20))
                .expect("within limits");
        }
        edit.commit_encoded()
    }),
];

/// Prints the table of docs/reference/limits.md. It fills a document until the relay refuses a batch, and then reads it.
/// Run it without debug assertions, with which a text takes several times its memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures"]
async fn measure_largest_documents() {
    for mib in [256, 512, 1_024] {
        for (unit, step, add) in CONTENTS {
            let scene = Scene::start(mib << 20, &[], |_| ()).await;
            let (mut doc, mut count) = (Doc::new(ReplicaId::new(REPLICA)), 0);
            let step = step * (mib / 256) as u32;
            let fill = async {
                loop {
                    let delta = add(&mut doc, count..count + step);
                    if !is_stored(&scene, &doc, &delta).await {
                        break;
                    }
                    count += step;
                }
                let line = "GET /api/documents/board";
                let (status, text) = exchange(scene.address, &scene.token, line, &[]).await;
                assert_eq!(status, 200, "{text}");
                eprintln!("{mib} MiB: {count} {unit}");
            };
            scene.item(unit, fill).await;
            scene.stop().await;
        }
    }
}
