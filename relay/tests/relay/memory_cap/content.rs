//! Content that is small on the wire and large in memory.

use driftwood_crdt::{Delta, Doc, Kind, ReplicaId, Value};
use driftwood_sync::ErrorCode;
use futures_util::future::join_all;

use super::scene::{Scene, exchange};
use super::socket::{Link, Replies};
use super::{BUILDS, DECODED_MAX, EXCESS};
use crate::hostile::open;
use crate::support::soon;

/// The decoded size of each write. Exactly one such write fits within the document size limit.
const WRITE_BYTES: usize = DECODED_MAX * 4 / 5;

pub(super) async fn zeros(scene: &Scene) -> Link {
    const VALUE_BYTES: usize = 256 << 10;
    overfill(scene, "zeros", |doc| {
        let prefix = doc.replica().to_string();
        let mut edit = doc.edit(0);
        for key in 0..WRITE_BYTES / (2 * VALUE_BYTES) {
            let value = Value::Bytes(vec![0; VALUE_BYTES]);
            edit.map("frames")
                .set(&format!("{prefix}/{key}"), value)
                .expect("within limits");
        }
        edit.commit()
    })
    .await
}

pub(super) async fn containers(scene: &Scene) -> Link {
    let fill = |doc: &mut Doc, count| {
        let mut edit = doc.edit(0);
        for index in 0..count {
            edit.list("cards")
                .insert_child(index, Kind::Map)
                .expect("within limits");
        }
        edit.commit()
    };
    let mut sample = Doc::new(ReplicaId::new(1));
    fill(&mut sample, 1_000);
    let count = WRITE_BYTES / (decoded_size(&sample) / 1_000);
    overfill(scene, "containers", |doc| fill(doc, count)).await
}

pub(super) fn decoded_size(doc: &Doc) -> usize {
    let decoded = Delta::decode_within(&doc.encode_whole(), usize::MAX);
    decoded.expect("a valid delta").expect("no limit").1
}

/// Uploads ten times the document size limit: first as concurrent writes that each fit alone, and then as one delta.
async fn overfill(scene: &Scene, document: &str, write: impl Fn(&mut Doc) -> Delta) -> Link {
    let socket = Link::connect(scene.address, &scene.token).await;
    let offer = async |replica: u64, delta: Vec<u8>| -> Replies {
        let link = socket.attach(&scene.token);
        link.say(&open(1, document, Some(replica)));
        link.upload(1, &delta);
        let is_stored = |it: &Replies| it.acknowledged.get(ReplicaId::new(replica)) > 0;
        let replies = link
            .until("a decision", |it| is_stored(it) || !it.errors.is_empty())
            .await;
        link.shut(1);
        replies
    };
    let assert_refused = |replies: Replies| {
        assert!(
            replies.names_limit(ErrorCode::LIMIT_DOCUMENT_SIZE, DECODED_MAX),
            "{replies:?}"
        );
    };
    let mut all = Doc::new(ReplicaId::new(scene.new_replica()));
    for number in 0..(EXCESS * DECODED_MAX).div_ceil(WRITE_BYTES) {
        let replica = scene.new_replica();
        let delta = write(&mut Doc::new(ReplicaId::new(replica)));
        all.merge(&delta).expect("an independent delta");
        let replies = offer(replica, delta.encode()).await;
        match number {
            0 => assert!(replies.errors.is_empty() && replies.acks > 0, "{replies:?}"),
            _ => assert_refused(replies),
        }
    }
    assert_refused(offer(scene.new_replica(), all.encode_whole()).await);
    socket
}

/// Sends concurrent HTTP reads and writes for the document that [`containers`] created. Each request makes the relay load the
/// document. Together they need ten times the relay's memory budget for loading documents.
pub(super) async fn builds(scene: &Scene) {
    let small = r#"{"changes": [{"op": "count", "at": ["visits"], "by": 1}]}"#;
    let lists = vec!["[]"; 300_000].join(",");
    let large = format!(
        r#"{{"changes": [{{"op": "assign", "at": ["more"], "kind": "list", "value": [{lists}]}}]}}"#
    );
    let kinds = [
        ("GET", "", 200),
        ("POST", small, 200),
        ("GET", "", 200),
        ("POST", &large, 507),
    ];
    let count = (EXCESS * BUILDS).div_ceil(2 * WRITE_BYTES);
    let requests = kinds
        .iter()
        .cycle()
        .take(count)
        .map(async |&(method, body, expected)| {
            let line = format!("{method} /api/documents/containers");
            loop {
                match exchange(scene.address, &scene.token, &line, body.as_bytes()).await {
                    // The request timed out in the relay's queue. Retry it.
                    (503, text) if text.contains("overloaded") => {}
                    (status, text) => {
                        assert_eq!(status, expected, "{text}");
                        assert!(status == 200 || text.contains("--memory"), "{text}");
                        break;
                    }
                }
            }
        });
    tokio::join!(
        soon("every request has its turn", join_all(requests)),
        scene.serve_second_user()
    );
}
