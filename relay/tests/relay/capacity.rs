//! The document size limit and quotas, on the real relay program.

use std::sync::Arc;

use driftwood_client::driver::{Client, Host, Notice, Refusal};
use driftwood_crdt::{Doc, Dot, Edit, ReplicaId, VersionVector};
use driftwood_sync::{Config, DocumentName, ErrorCode, Event, Input, Level, LinkId, NodeId, Role};
use tempfile::TempDir;

use crate::loopback::http;
use crate::operation::{get, metric};
use crate::store_contract::{ON_DISK, append, replay};
use crate::support::{Author, Program, name, noise, soon};

/// A client's `Host` implementation that uploads its changes as one merged delta, as the npm package does.
struct Replica {
    doc: Doc,
    errors: Vec<(ErrorCode, u64)>,
    warnings: Vec<ErrorCode>,
}

impl Host for Replica {
    fn merge(&mut self, _: &DocumentName, delta: &Arc<[u8]>, _: LinkId) -> Result<(), Refusal> {
        self.doc.merge_without_events(delta).expect("merges");
        Ok(())
    }

    fn append(
        &mut self,
        _: &DocumentName,
        _: &Arc<[u8]>,
        _: &VersionVector,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn load(
        &mut self,
        _: &DocumentName,
        since: &VersionVector,
        anchors: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
        Ok(vec![
            self.doc.delta_with_anchors(since, anchors).encode().into(),
        ])
    }

    fn notice(&mut self, notice: Notice) {
        if let Notice::Problem { error, .. } = notice {
            self.errors.push((error.code, error.value));
        }
    }

    fn event(&mut self, event: Event) {
        if let Event::NearLimit { code, .. } = event {
            self.warnings.push(code);
        }
    }
}

struct Device {
    client: Client<Replica>,
    document: DocumentName,
}

type Upload = Result<(), (ErrorCode, u64)>;

impl Device {
    async fn open(relay: &Program, id: u64, document: &str) -> Self {
        let (own, document) = (ReplicaId::new(id), name(document));
        let host = Replica {
            doc: Doc::new(own),
            errors: Vec::new(),
            warnings: Vec::new(),
        };
        let mut client = Client::new(Config::new(Role::Client, NodeId(id)), host);
        client.handle(Input::Open {
            document: document.clone(),
            version: VersionVector::new(),
            own: Some(own),
        });
        client
            .dial(&format!("ws://{}", relay.address))
            .expect("an address");
        soon("synced", async {
            while !client.node().is_synced(&document) {
                client.step().await;
            }
        })
        .await;
        Self { client, document }
    }

    async fn edit(&mut self, change: impl FnOnce(&mut Edit<'_>)) -> Upload {
        let mut edit = self.client.host_mut().doc.edit(1_700_000_000_000);
        change(&mut edit);
        let delta = edit.commit().encode().into();
        self.client.handle(Input::Local {
            document: self.document.clone(),
            delta,
        });
        self.upload().await
    }

    async fn upload(&mut self) -> Upload {
        soon("saved or refused", async {
            while !self
                .client
                .node()
                .saved(&self.document, Level::Relay)
                .includes(self.client.host().doc.version())
            {
                self.client.step().await;
                self.client.host_mut().errors.pop().map_or(Ok(()), Err)?;
            }
            Ok(())
        })
        .await
    }

    /// Stores a value that compresses to between 20,000 and 24,000 bytes.
    async fn put(&mut self, key: &str, seed: u32) -> Upload {
        self.edit(|edit| {
            edit.map("m")
                .set(key, noise(seed, 24_500).as_str())
                .expect("set");
        })
        .await
    }

    async fn delete(&mut self, key: &str) -> Upload {
        self.edit(|edit| {
            edit.map("m").delete(key).expect("deleted");
        })
        .await
    }

    async fn fill(&mut self) {
        for (key, seed) in ["a", "b", "c", "d"].into_iter().zip(0..) {
            assert_eq!(self.client.host().warnings, []);
            assert_eq!(self.put(key, seed).await, Ok(()));
        }
    }

    fn state(&self) -> Vec<u8> {
        self.client.host().doc.canonical()
    }
}

fn start(data: &TempDir, flags: &[&str]) -> Program {
    Program::start_with(data.path(), "127.0.0.1:0", flags)
}

async fn request(relay: &Program, method: &str, document: &str, body: &str) -> String {
    let head = format!(
        "{method} /api/documents/{document} HTTP/1.1\r\nHost: localhost\r\nConnection: close"
    );
    http(
        relay.address,
        &format!(
            "{head}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        ),
    )
    .await
}

#[tokio::test]
async fn edits_above_the_size_limit_are_refused_until_content_is_deleted() {
    let data = TempDir::new().expect("a folder");
    let relay = start(&data, &["--max-document-bytes", "100000"]);
    let mut writer = Device::open(&relay, 1, "album").await;
    writer.fill().await;
    assert_eq!(
        writer.client.host().warnings,
        [ErrorCode::LIMIT_DOCUMENT_SIZE]
    );
    let metrics = http(relay.address, &get("/metrics")).await;
    assert!(metric(&metrics, r#"driftwood_documents_near_limit{kind="size"}"#) > 0.0);
    for seed in 10..20 {
        assert_eq!(
            writer.put("a", seed).await,
            Ok(()),
            "overwriting needs no room"
        );
    }
    let acknowledged = writer.state();
    assert_eq!(
        writer.put("e", 4).await,
        Err((ErrorCode::LIMIT_DOCUMENT_SIZE, 100_000))
    );
    assert!(writer.client.node().is_refused(&name("album")));
    assert!(Device::open(&relay, 2, "album").await.state() == acknowledged);
    assert_eq!(writer.delete("b").await, Ok(()));
    assert!(Device::open(&relay, 3, "album").await.state() == writer.state());
}

#[tokio::test]
async fn a_document_above_a_lowered_limit_can_be_read_and_shrunk() {
    let data = TempDir::new().expect("a folder");
    let relay = start(&data, &[]);
    let mut writer = Device::open(&relay, 1, "album").await;
    writer.fill().await;
    assert_eq!(
        writer
            .edit(|it| it.text("t").insert(0, "abcdef").expect("typed"))
            .await,
        Ok(())
    );
    relay.kill();
    let relay = start(&data, &["--max-document-bytes", "30000"]);
    let mut device = Device::open(&relay, 2, "album").await;
    assert!(device.state() == writer.state());
    // This deletion is accepted although it splits a run of text, which makes the encoded document larger.
    assert_eq!(
        device
            .edit(|it| it.text("t").delete(2..3).expect("deleted"))
            .await,
        Ok(())
    );
    let set = r#"{"changes":[{"op":"set","at":["m"],"key":"new","value":"0123456789"}]}"#;
    for key in ["a", "b", "c"] {
        let refused = request(&relay, "POST", "album", set).await;
        assert!(refused.contains("size limit of 30000 bytes"), "{refused}");
        let delete = format!(r#"{{"changes":[{{"op":"delete","at":["m"],"key":"{key}"}}]}}"#);
        assert!(
            request(&relay, "POST", "album", &delete)
                .await
                .starts_with("HTTP/1.1 200")
        );
    }
    assert!(
        request(&relay, "POST", "album", set)
            .await
            .starts_with("HTTP/1.1 200")
    );
}

#[tokio::test]
async fn quota_usage_is_counted_per_name_prefix_and_survives_restarts_and_can_be_freed() {
    let data = TempDir::new().expect("a folder");
    let flags = ["--quota", "users/*/:bytes=100000,documents=2"];
    let relay = start(&data, &flags);
    Device::open(&relay, 1, "users/ada/1").await.fill().await;
    relay.kill();
    let relay = start(&data, &flags);
    let mut second = Device::open(&relay, 2, "users/ada/2").await;
    assert_eq!(
        second.put("a", 9).await,
        Err((ErrorCode::QUOTA_BYTES, 100_000))
    );
    for other in ["users/adam/1", "users/ada", "teams/ada/1"] {
        Device::open(&relay, 3, other).await.fill().await;
    }
    assert_eq!(
        Device::open(&relay, 4, "users/ada/1")
            .await
            .delete("a")
            .await,
        Ok(())
    );
    soon("the refused edit is retried", async {
        while second.upload().await.is_err() {}
    })
    .await;

    let mut third = Device::open(&relay, 5, "users/ada/3").await;
    assert_eq!(
        third.put("a", 9).await,
        Err((ErrorCode::QUOTA_DOCUMENTS, 2))
    );
    let purged = request(&relay, "DELETE", "users/ada/1", "").await;
    assert!(purged.starts_with("HTTP/1.1 200"), "{purged}");
    assert_eq!(third.put("b", 8).await, Ok(()));
}

#[test]
fn compaction_leaves_only_the_current_state_and_survives_reopening() {
    for (kind, open) in ON_DISK {
        // Test both outcomes of a checkpoint. A small last record stays in the log unmerged. A large last record is merged, so
        // only the checkpoint and its catch-up deltas for outdated replicas remain.
        for last in [10, 400_000] {
            let data = TempDir::new().expect("a folder");
            let reopen =
                || open(data.path(), &driftwood_store::StoreOptions::default()).expect("a store");
            let (store, mut author, album) = (reopen(), Author::new(1), name("album"));
            for (seed, length) in (0..).zip([1_500_000].into_iter().chain([100; 200]).chain([last]))
            {
                append(&*store, "album", &author.write(&noise(seed, length)));
            }
            store.checkpoint(&album).expect("merged");
            store.compact(&album).expect("compacted");
            drop(store);
            let store = reopen();
            let records = store.load(&album).expect("loaded");
            let stored = store.document(&album).expect("read").expect("known");
            assert_eq!(
                (records.len(), records[0].len() as u64),
                (1, stored.bytes),
                "{kind}"
            );
            assert!(replay(&*store, "album").canonical() == author.doc.canonical());
        }
    }
}
