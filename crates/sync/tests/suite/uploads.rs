//! Uploads of closed documents.

use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentUpload, ErrorCode, Event, Keep, WorkspaceMessage};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::world::{World, name};

const RELAY: usize = 0;
const ADA: usize = 1;

fn connected(token: &str) -> World {
    let mut world = World::new(1);
    world.guarded = true;
    world.relay();
    world.device(&[RELAY], token, Keep::Opened);
    world.sync_all();
    world
}

/// Appends text to a document, and returns that change.
fn edit(doc: &mut Doc, document: &str, text: &str) -> DocumentUpload {
    let since = doc.version().clone();
    let mut edit = doc.edit(1_700_000_000_000);
    edit.text("body").insert(0, text).unwrap();
    let delta = edit.commit().encode().into();
    DocumentUpload {
        name: name(document),
        since,
        own: Some(doc.replica()),
        delta,
    }
}

fn new_doc() -> Doc {
    Doc::new(ReplicaId::new(77))
}

fn send(world: &mut World, host: usize, documents: Vec<DocumentUpload>) {
    world.hosts[host].events.clear();
    world.call(host, |node, now| node.upload(now, 9, documents).collect());
}

/// Uploads documents, and returns the accepted ones with the relay's digests.
fn upload(world: &mut World, host: usize, documents: Vec<DocumentUpload>) -> Vec<(String, u64)> {
    send(world, host, documents);
    answer(world, host)
}

fn answer(world: &mut World, host: usize) -> Vec<(String, u64)> {
    world.run(Duration::from_secs(1));
    let answer = world.hosts[host]
        .events
        .iter()
        .find_map(|event| match event {
            Event::Uploaded {
                ticket: 9,
                documents,
            } => Some(documents),
            _ => None,
        });
    let accepted = answer.expect("the upload has ended").iter();
    accepted
        .map(|(name, digest)| (name.to_string(), *digest))
        .collect()
}

#[test]
fn one_message_and_one_answer_store_many_documents() {
    let (mut world, mut doc) = (connected("ada"), new_doc());
    let change = edit(&mut doc, "a", "text");
    let names: Vec<_> = (0..64).map(|number| format!("other/{number}")).collect();
    let renamed = |it: &String| DocumentUpload {
        name: name(it),
        ..change.clone()
    };
    world.delivered.clear();
    let accepted = upload(&mut world, ADA, names.iter().map(renamed).collect());
    let expected = names.iter().map(|it| (it.clone(), doc.version().digest()));
    assert_eq!(accepted, expected.collect::<Vec<_>>());
    assert_eq!(Vec::from_iter(&world.delivered), [(&0x27, &1), (&0x28, &1)]);
    for it in &names {
        assert_eq!(&world.hosts[RELAY].durable(&name(it)), doc.version());
    }
}

#[test]
fn client_that_has_the_document_open_gets_an_uploaded_change() {
    let mut world = connected("ada");
    let bob = world.device(&[RELAY], "bob", Keep::Opened);
    world.open(bob, "notes/a");
    world.sync_all();
    upload(
        &mut world,
        ADA,
        vec![edit(&mut new_doc(), "notes/a", "text")],
    );
    assert_eq!(world.text(bob, "notes/a"), "text");
}

#[test]
fn relay_declines_documents_without_a_write_right() {
    for (token, expected) in [("ada write notes/", 1), ("ada read notes/", 0)] {
        let mut world = connected(token);
        let documents = ["private/a", "notes/a"].map(|it| edit(&mut new_doc(), it, "text"));
        assert_eq!(upload(&mut world, ADA, documents.into()).len(), expected);
        let is_stored = |it| !world.hosts[RELAY].durable(&name(it)).is_empty();
        assert_eq!(
            (is_stored("private/a"), is_stored("notes/a")),
            (false, expected == 1)
        );
        assert!(world.link_between(ADA, RELAY).is_some());
    }
}

#[test]
fn relay_declines_a_change_under_the_replica_id_of_another_user() {
    let (mut world, mut doc) = (connected("ada"), new_doc());
    let bob = world.device(&[RELAY], "bob", Keep::Opened);
    world.sync_all();
    assert_eq!(
        upload(&mut world, ADA, vec![edit(&mut doc, "notes/a", "one")]).len(),
        1
    );
    let before = doc.version().clone();
    assert_eq!(
        upload(&mut world, bob, vec![edit(&mut doc, "notes/a", "two")]),
        []
    );
    assert_eq!(world.hosts[RELAY].durable(&name("notes/a")), before);
}

#[test]
fn relay_declines_a_gap_a_reused_dot_and_a_malformed_delta() {
    let (mut world, mut doc) = (connected("ada"), new_doc());
    upload(&mut world, ADA, vec![edit(&mut doc, "notes/fork", "one")]);
    let first = doc.version().clone();
    edit(&mut doc, "notes/gap", "lost");
    let malformed = DocumentUpload {
        delta: b"hi"[..].into(),
        ..edit(&mut new_doc(), "notes/malformed", "text")
    };
    let documents = vec![
        edit(&mut doc, "notes/gap", "two"),
        edit(&mut new_doc(), "notes/fork", "another"),
        malformed,
        edit(&mut new_doc(), "notes/good", "text"),
    ];
    let accepted = upload(&mut world, ADA, documents);
    assert_eq!(
        accepted.iter().map(|it| &*it.0).collect::<Vec<_>>(),
        ["notes/good"]
    );
    assert_eq!(world.hosts[RELAY].durable(&name("notes/fork")), first);
}

#[test]
fn failed_write_or_lost_link_acknowledges_nothing() {
    let mut world = connected("ada");
    world.hosts[RELAY].broken = Some(ErrorCode::StorageFull);
    assert_eq!(
        upload(
            &mut world,
            ADA,
            vec![edit(&mut new_doc(), "notes/a", "text")]
        ),
        []
    );

    let mut world = connected("ada");
    send(
        &mut world,
        ADA,
        vec![edit(&mut new_doc(), "notes/a", "text")],
    );
    world.cut(world.link_between(ADA, RELAY).unwrap());
    assert_eq!(answer(&mut world, ADA), []);
}

#[test]
fn upload_encodings_match_the_test_vectors() {
    let document = DocumentUpload {
        name: name("n"),
        since: VersionVector::new(),
        own: Some(ReplicaId::new(7)),
        delta: b"hi"[..].into(),
    };
    let messages = [
        WorkspaceMessage::Upload {
            channel: 5,
            documents: vec![document],
        },
        WorkspaceMessage::Uploaded {
            channel: 5,
            digests: vec![Some(9), None],
        },
    ];
    let lines = include_str!("../../../../tests/vectors/messages-v8.txt")
        .lines()
        .skip(1);
    for (message, line) in messages.into_iter().zip(lines) {
        let (_, hex) = line.split_once(' ').unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(*message.encode(), bytes);
        assert_eq!(WorkspaceMessage::decode(&bytes), Ok(Some(message)));
        assert!((0..bytes.len()).all(|end| WorkspaceMessage::decode(&bytes[..end]).is_err()));
    }
}
