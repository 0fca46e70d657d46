//! Skipped work can be shown, stored and made again.

use driftwood_crdt::{Edit, Expand, MergeError, Replay, ReplicaId, SetAside, Unit, VersionVector};

use super::{Client, Rebuilt, add, delete, set, show, type_at};
use crate::docs::{doc, write};
use crate::testing::test;

/// Returns a client whose refused commit changes every kind of container.
fn busy() -> Client {
    let mut client = Client::new(|edit| {
        set("gone", "secret")(edit);
        set("k", "secret")(edit);
        type_at(0, "🌊secret!")(edit);
        add(1)(edit);
        edit.set("s").add("secret").unwrap();
        for value in ["secret", "x", "y"] {
            edit.list("l").push(value).unwrap();
        }
    });
    client.commit(|edit| {
        delete("gone")(edit);
        set("k", "new")(edit);
        edit.text("t").replace(1..7, "hi").unwrap();
        edit.text("t")
            .mark(Unit::Chars, 0..2, "bold", 1, Expand::After)
            .unwrap();
        add(2)(edit);
        edit.set("s").delete(&"secret".into()).unwrap();
        edit.set("s").add("tag").unwrap();
        edit.list("l").delete(0..1).unwrap();
        edit.list("l").insert_map(2).unwrap().set("n", 1).unwrap();
    });
    client
}

#[test]
fn changes_have_the_form_of_a_diff_without_removed_content() {
    let mut client = busy();
    let rebuilt = client.rebuild();
    let changes = rebuilt.aside.changes().as_list().unwrap();
    assert_eq!(
        changes.iter().map(show).collect::<Vec<_>>(),
        [
            "{container:counter,kind:add,path:[c],value:2}",
            "{container:list,count:1,kind:remove,path:[l],start:0}",
            "{container:list,kind:insert,path:[l],start:2,value:[{}]}",
            "{container:map,key:n,kind:set,path:[l,2],value:1}",
            "{container:map,key:gone,kind:delete,path:[m]}",
            "{container:map,key:k,kind:set,path:[m],value:new}",
            "{container:set,count:1,kind:remove,path:[s]}",
            "{container:set,kind:insert,path:[s],value:[tag]}",
            "{container:text,kind:insert,path:[t],start:2,value:hi}",
            "{container:text,count:6,kind:remove,path:[t],start:4}",
            "{container:text,end:3,kind:format,name:bold,path:[t],start:0,value:1}",
        ]
    );
    assert!(!rebuilt.aside.encode().windows(6).any(|it| it == b"secret"));
    assert_eq!(rebuilt.retried().to_value(), client.old.to_value());
}

#[test]
fn a_retry_wins_against_the_values_that_are_there() {
    let mut client = busy();
    client.meanwhile(1_000_000, |edit| {
        set("k", "admin")(edit);
        type_at(0, ">")(edit);
    });
    let mut rebuilt = client.rebuild();
    write(&mut rebuilt.doc, 2_000_000, set("gone", "rewritten"));
    let doc = rebuilt.retried();
    assert_eq!(show(&doc.map("m").to_value()), "{k:new}");
    assert_eq!(doc.text("t").to_string(), ">🌊hi!");
}

#[test]
fn a_retry_fails_inside_a_deleted_element_and_under_a_used_id() {
    let mut client = Client::new(|edit| drop(edit.list("l").insert_map(0)));
    client.commit(|edit| edit.list("l").map(0).unwrap().set("n", 1).unwrap());
    client.meanwhile(2, |edit| edit.list("l").delete(0..1).unwrap());
    let Rebuilt { doc, aside, .. } = client.rebuild();
    let retry = |id| aside.retry(&doc, ReplicaId::new(id), 30);
    assert!(matches!(retry(3), Err(MergeError::MissingAnchors { .. })));
    assert!(matches!(retry(1), Err(MergeError::DotConflict { .. })));
}

#[test]
fn insertions_that_were_refused_one_by_one_are_retried_in_order() {
    let append = |edit: &mut Edit<'_>, offset: usize, text: &'static str| {
        type_at(offset, text)(edit);
        edit.list("l").insert(offset, text).unwrap();
        let node = edit.tree("o").create(None, offset).unwrap();
        edit.tree("o").data(node).set("name", text).unwrap();
    };
    let refuse = |text: &&'static str| {
        let mut client = Client::new(|edit| append(edit, 0, "a"));
        client.commit(|edit| append(edit, 1, text));
        client.rebuild()
    };
    let mut all: Vec<_> = ["b", "c", "d"].iter().map(refuse).collect();
    let mut doc = all[0].doc.clone();
    for id in [3, 4, 5].map(ReplicaId::new) {
        let delta = all.remove(0).aside.retry(&doc, id, 30).unwrap();
        doc.merge(&delta).unwrap();
        for later in &mut all {
            assert!(later.aside.follow_retry(&doc, id));
        }
    }
    let shown = show(&doc.to_value());
    assert!(
        shown.contains("l:[a,b,c,d]") && shown.contains("t:abcd"),
        "{shown}"
    );
    let names: String = shown.split("name:").skip(1).map(|it| &it[..1]).collect();
    assert_eq!(names, "abcd");
}

#[test]
fn a_retry_gives_new_nodes_ids_that_values_follow() {
    let mut client = Client::new(set("k", "old"));
    let node = client.commit(|edit| edit.tree("tree").create(None, 0).unwrap());
    client.commit(|edit| {
        edit.map("m")
            .set("k", format!("{}:{}", node.replica, node.seq))
            .unwrap();
    });
    let doc = client
        .assert_rebuilds(&[false, false], "{m:{k:old}}")
        .retried();
    let node = doc.tree("tree").nodes()[0];
    assert_eq!(
        show(&doc.map("m").to_value()),
        format!("{{k:{}:{}}}", node.replica, node.seq)
    );
}

#[test]
fn an_erasure_reaches_skipped_content() {
    let erase = |edit: &mut Edit<'_>| {
        edit.text("t").erase(2..8).unwrap();
        edit.map("m").erase("k").unwrap();
    };
    for is_later in [false, true] {
        let mut client = Client::new(|edit| {
            type_at(0, ">")(edit);
            set("k", "old")(edit);
        });
        client.commit(|edit| {
            type_at(1, "(secret)")(edit);
            set("k", "secret")(edit);
        });
        client.commit(erase);
        let later = client.commits.pop_if(|_| is_later);
        let mut rebuilt = client.rebuild();
        if let Some(erasure) = later {
            assert!(rebuilt.aside.forget_erased(&erasure));
            rebuilt.replay.apply(&mut rebuilt.doc, &erasure);
        }
        assert!(!rebuilt.aside.encode().windows(6).any(|it| it == b"secret"));
        assert_eq!(show(&rebuilt.retried().to_value()), "{m:{},t:>()}");
    }
}

#[test]
fn the_changes_of_a_copy_are_made_once() {
    let client = busy();
    for since in [client.relay.version(), &VersionVector::new()] {
        let aside = SetAside::of_copy(&client.old, since);
        let mut target = if since.is_empty() {
            doc(2)
        } else {
            client.relay.clone()
        };
        target
            .merge(&aside.retry(&target, ReplicaId::new(3), 30).unwrap())
            .unwrap();
        assert_eq!(target.to_value(), client.old.to_value());
        assert!(
            aside
                .retry(&client.old, ReplicaId::new(3), 30)
                .unwrap()
                .is_empty()
        );
    }
}

#[test]
fn damaged_encodings_are_refused_or_harmless() {
    let mut client = busy();
    let Rebuilt {
        doc, replay, aside, ..
    } = client.rebuild();
    let later = write(&mut client.old, 11, |edit| {
        add(1)(edit);
        set("gone", "again")(edit);
    });
    let (mut read, mut refused) = (0, 0);
    for (bytes, is_replay) in [(replay.encode(), true), (aside.encode(), false)] {
        for at in (0..bytes.len()).step_by(3) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << (at % 8);
            let is_read = if is_replay {
                assert!(Replay::decode(&bytes[..at]).is_err());
                Replay::decode(&damaged)
                    .map(|mut it| it.apply(&mut doc.clone(), &later))
                    .is_ok()
            } else {
                assert!(SetAside::decode(&bytes[..at]).is_err());
                SetAside::decode(&damaged)
                    .map(|it| it.retry(&doc, ReplicaId::new(3), 30))
                    .is_ok()
            };
            *(if is_read { &mut read } else { &mut refused }) += 1;
        }
    }
    assert!(read > 0 && refused > 0);
}
