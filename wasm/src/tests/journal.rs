use driftwood_client_core::storage::layout::JOURNALS;
use driftwood_client_core::storage::record;
use wasm_bindgen_test::wasm_bindgen_test;

use super::*;
use crate::bindings::document::RawDocument;

async fn with_journal(name: &str) -> Rc<Document> {
    let document = open_plain(name).await;
    document.open_journal().await.expect("opening succeeds");
    document
}

fn at(document: &Rc<Document>, version: &[u8]) -> String {
    let past = document.past(version);
    let past = past
        .map_err(|failure| failure.code)
        .expect("the journal has the version");
    let past = crate::platform::convert::to_js(&past.root().to_value());
    host::member(&past, "body").as_string().unwrap_or_default()
}

#[wasm_bindgen_test]
async fn a_journal_survives_a_reload_and_records_missed_changes() {
    use_new_database();
    let name = unique("doc");
    let document = with_journal(&name).await;
    write(&document, "first");
    let raw = RawDocument(document.clone());
    let first = raw.journal_name("draft").map_err(|failure| failure.code);
    let first = first.expect("the version can be named");
    close(&document).await;

    // Make an edit while the journal is disabled.
    let between = open_plain(&name).await;
    write(&between, "unseen ");
    stored(&between).await;
    close(&between).await;

    let again = with_journal(&name).await;
    assert_eq!(at(&again, &first), "first");
    let now = again.doc.borrow().version().encode();
    assert_eq!(at(&again, &now), "unseen first");
    let raw = RawDocument(again.clone());
    raw.revert(&first)
        .map_err(|failure| failure.code)
        .expect("the journal has the version");
    assert_eq!(body(&again), "first");
    let canonical = again.doc.borrow().canonical();
    close(&again).await;
    let last = open_plain(&name).await;
    assert_eq!(last.doc.borrow().canonical(), canonical);
    close(&last).await;
}

#[wasm_bindgen_test]
async fn erased_content_is_removed_from_the_stored_journal() {
    use_new_database();
    let name = unique("doc");
    let document = with_journal(&name).await;
    write(&document, "TOPSECRET");
    let raw = RawDocument(document.clone());
    raw.journal_name("a")
        .map_err(|failure| failure.code)
        .expect("the version can be named");
    let journals = || rows(Range::only(guest_copy(&name).row(JOURNALS)));
    let holds = || async {
        let bytes = journals().await.pop().expect("the journal is stored");
        assert!(matches!(
            record::decode(&bytes),
            Ok((record::Kind::Journal, _))
        ));
        bytes.windows(9).any(|part| part == b"TOPSECRET")
    };
    stored(&document).await;
    assert!(holds().await);
    let handle = document
        .handles
        .borrow_mut()
        .of(&Path::root("body", Kind::Text));
    raw.text_erase(handle, 0, 9)
        .map_err(|failure| failure.code)
        .expect("the range is within the text");
    stored(&document).await;
    assert!(!holds().await);
    close(&document).await;
    crate::bindings::device::remove(Some(&document.name), &setup(&[]), false)
        .await
        .expect("the document can be deleted");
    assert!(journals().await.is_empty());
}
