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
    written.expect("the edit is valid");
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
async fn collected_tombstones_are_fetched_from_a_tab_whose_edit_needs_them() {
    use_new_database();
    let name = unique("doc");
    let opened = |relays| {
        let name = name.clone();
        async move { open(&name, in_memory(relays), &Heard::default()).await }
    };
    let here = opened(&[]).await.expect("opening succeeds");
    let away = opened(&[NOWHERE]).await.expect("opening succeeds");
    edit(&here, |text| {
        text.insert(0, "abc").expect("offset 0 is valid");
    });
    until("the other tab has the text", || body(&away) == "abc").await;

    page_lifecycle::suspend(&away.client);
    edit(&away, |text| {
        text.insert(2, "X").expect("the offset is within the text");
    });
    edit(&here, |text| {
        text.delete(0..3).expect("the range is within the text");
    });
    assert_eq!(
        collect_garbage(&here, 0),
        3,
        "this tab no longer references the tombstones"
    );
    let news = away.doc.borrow().delta_since(here.doc.borrow().version());
    let news = Delta::decode(&news.encode()).expect("an encoded delta decodes");
    let refused = here.doc.borrow_mut().merge(&news);
    assert!(matches!(refused, Err(MergeError::MissingAnchors { .. })));

    page_lifecycle::resume(&away.client);
    until("both tabs have both edits", || {
        body(&here) == "X" && body(&away) == "X"
    })
    .await;
    let canonical = |document: &Document| document.doc.borrow().canonical();
    assert_eq!(canonical(&here), canonical(&away));
    close(&here).await;
    close(&away).await;
}

#[wasm_bindgen_test]
async fn collected_tombstones_are_absent_after_a_reload() {
    use_new_database();
    let name = unique("doc");
    let document = open_plain(&name).await;
    edit(&document, |text| {
        text.insert(0, &"gone ".repeat(1_000))
            .expect("offset 0 is valid");
        text.insert(0, "left ").expect("offset 0 is valid");
    });
    edit(&document, |text| {
        text.delete(5..5_005).expect("the range is within the text");
    });
    let before = document.doc.borrow().save();
    // One tombstone is kept: the remaining text was inserted before the first deleted character, and is anchored to it.
    assert_eq!(collect_garbage(&document, 0), 4_999);
    assert_ne!(document.doc.borrow().save(), before);
    document.store_snapshot();
    stored(&document).await;
    document.compact();
    until("compaction ends", || !document.compacting.get()).await;
    let saved = document.doc.borrow().save();
    close(&document).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "left ");
    assert_eq!(again.doc.borrow().save(), saved);
    close(&again).await;
}

#[wasm_bindgen_test]
async fn the_tombstone_scan_is_delayed_after_a_document_is_opened() {
    use_new_database();
    let document = open(&unique("doc"), in_memory(&[]), &Heard::default())
        .await
        .expect("opening succeeds");
    let write = |letter: &str| {
        edit(&document, |text| {
            text.insert(0, letter).expect("offset 0 is valid");
        });
    };
    write("a");
    let first = document.collector.due_ms.get();
    assert!(first > host::now_ms(), "the first scan is delayed");
    write("b");
    assert_eq!(
        document.collector.due_ms.get(),
        first,
        "a further edit does not reschedule the scan"
    );
    document.collector.due_ms.set(1);
    write("c");
    assert!(
        document.collector.due_ms.get() >= first,
        "a scan that is due runs, and the next one is scheduled later"
    );
    close(&document).await;
}
