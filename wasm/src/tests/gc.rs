use driftwood_crdt::{Delta, Kind, MergeError, Path, TextEdit};
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

fn edit(document: &Document, edit: impl FnOnce(&mut TextEdit<'_>)) {
    let handle = document
        .handles
        .borrow_mut()
        .of(&Path::root("body", Kind::Text));
    let written = document.edit(handle, Kind::Text, |node| {
        edit(&mut TextEdit::from(node));
        Ok::<_, Failure>(())
    });
    written.expect("the edit is fine");
    document.commit();
}

/// Drops the tombstones that have been unreferenced for `grace_ms`, and returns their number.
fn collect_garbage(document: &Document, grace_ms: u64) -> u64 {
    let roots = document.undo.borrow().gc_roots();
    document
        .doc
        .borrow_mut()
        .collect_garbage(host::now_ms(), grace_ms, &roots)
}

#[wasm_bindgen_test]
async fn who_hangs_on_what_was_let_go_of_is_asked_for_it() {
    let name = unique("doc");
    let opened = |relays| {
        let name = name.clone();
        async move { open(&name, in_memory(relays), &Heard::default()).await }
    };
    let here = opened(&[]).await.expect("it opens");
    let away = opened(&[NOWHERE]).await.expect("it opens");
    edit(&here, |text| text.insert(0, "abc").expect("at the start"));
    until("the other tab has it", || body(&away) == "abc").await;

    away.client.suspend();
    edit(&away, |text| text.insert(2, "X").expect("between b and c"));
    edit(&here, |text| text.delete(0..3).expect("it is there"));
    assert_eq!(collect_garbage(&here, 0), 3, "nobody here needs them");
    let news = away.doc.borrow().delta_since(here.doc.borrow().version());
    let news = Delta::decode(&news.encode()).expect("it was just encoded");
    let refused = here.doc.borrow_mut().merge(&news);
    assert!(matches!(refused, Err(MergeError::MissingAnchors { .. })));

    away.client.resume();
    until("both have both", || {
        body(&here) == "X" && body(&away) == "X"
    })
    .await;
    let canonical = |document: &Document| document.doc.borrow().canonical();
    assert_eq!(canonical(&here), canonical(&away));
    close(&here).await;
    close(&away).await;
}

#[wasm_bindgen_test]
async fn what_was_let_go_of_is_not_stored() {
    let name = unique("doc");
    let document = open_plain(&name).await;
    edit(&document, |text| {
        text.insert(0, &"gone ".repeat(1_000))
            .expect("at the start");
        text.insert(0, "left ").expect("at the start");
    });
    edit(&document, |text| {
        text.delete(5..5_005).expect("it is there");
    });
    let before = document.doc.borrow().save();
    // What is left was typed before the first of them, and hangs on it.
    assert_eq!(collect_garbage(&document, 0), 4_999);
    assert_ne!(document.doc.borrow().save(), before);
    document.put_snapshot();
    stored(&document).await;
    document.compact();
    until("it is compacted", || !document.compacting.get()).await;
    let saved = document.doc.borrow().save();
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "left ");
    assert_eq!(again.doc.borrow().save(), saved);
    close(&again).await;
}

#[wasm_bindgen_test]
async fn nobody_walks_over_a_document_that_was_just_opened() {
    let document = open(&unique("doc"), in_memory(&[]), &Heard::default())
        .await
        .expect("it opens");
    let write = |letter: &str| {
        edit(&document, |text| {
            text.insert(0, letter).expect("at the start");
        });
    };
    write("a");
    let first = document.collector.due_ms.get();
    assert!(first > host::now_ms(), "not now");
    write("b");
    assert_eq!(
        document.collector.due_ms.get(),
        first,
        "nor with what follows"
    );
    document.collector.due_ms.set(1);
    write("c");
    assert!(
        document.collector.due_ms.get() >= first,
        "but in its time, and then not again"
    );
    close(&document).await;
}
