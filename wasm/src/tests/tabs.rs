use std::cell::Cell;

use js_sys::{Array, Uint8Array};
use wasm_bindgen_test::wasm_bindgen_test;
use web_sys::{BroadcastChannel, MessageEvent};

use super::*;
use crate::net::tabs::Tabs;
use crate::platform::host::Listener;

/// Opens a document in two clients. They act as two tabs, because each has its own channel, replica ID and store.
async fn two_tabs(name: &str) -> [Rc<Document>; 2] {
    let here = open(name, setup(&[]), &Heard::default())
        .await
        .expect("opening succeeds");
    let there = open(name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("opening succeeds");
    [here, there]
}

#[wasm_bindgen_test]
async fn tabs_sync_with_each_other_without_a_relay() {
    use_new_database();
    let name = unique("doc");
    let [here, there] = two_tabs(&name).await;
    assert_ne!(here.replica(), there.replica());
    write(&here, "one ");
    until("the change arrives", || body(&there) == "one ").await;
    write(&there, "two ");
    until("the change arrives", || body(&here) == "two one ").await;
    assert_eq!(
        here.client.connectivity(),
        (driftwood_client_core::driver::State::Local, 1)
    );
    stored(&here).await;
    stored(&there).await;
    assert_eq!(
        records(&name).await.len(),
        2,
        "a delta that both tabs store is one record"
    );
    close(&here).await;
    until("the other tab drops the link", || {
        there.client.connectivity().1 == 0
    })
    .await;
    close(&there).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "two one ");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_new_tab_receives_changes_that_another_tab_holds_only_in_memory() {
    use_new_database();
    let name = unique("doc");
    let memory = in_memory(&[]);
    let first = open(&name, memory, &Heard::default())
        .await
        .expect("opening succeeds");
    write(&first, "stored");
    first.commit();
    write(&first, "not ");
    first.commit();
    let second = open_plain(&name).await;
    until("the change arrives", || body(&second) == "not stored").await;
    write(&first, "as yet ");
    until("the later change arrives", || {
        body(&second) == "as yet not stored"
    })
    .await;
    close(&first).await;
    stored(&second).await;
    close(&second).await;
}

#[wasm_bindgen_test]
async fn edits_made_as_a_page_is_suspended_reach_another_tab() {
    use_new_database();
    let [here, there] = two_tabs(&unique("doc")).await;
    write(&here, "before ");
    page_lifecycle::suspend(&here.client);
    until("the change arrives", || body(&there) == "before ").await;
    write(&here, "after ");
    until("the change arrives", || body(&there) == "after before ").await;
    close(&here).await;
    close(&there).await;
}

#[wasm_bindgen_test]
async fn tabs_can_share_more_documents_than_a_relay_connection_allows() {
    use_new_database();
    let (name, heard) = (unique("doc"), Heard::default());
    let mut many = Vec::new();
    for number in 0..300 {
        let opened = open(&format!("{name}-{number}"), in_memory(&[]), &heard).await;
        many.push(opened.expect("opening succeeds"));
    }
    write(&many[299], "last");
    let last = open_plain(&format!("{name}-299")).await;
    until("the change arrives", || body(&last) == "last").await;
    for document in many.iter().chain([&last]) {
        close(document).await;
    }
}

#[wasm_bindgen_test]
async fn a_tab_is_notified_when_another_tab_sets_presence_and_closes() {
    use driftwood_sync::Input;
    use_new_database();
    let name = unique("doc");
    let heard = Heard::default();
    let here = open(&name, setup(&[]), &heard)
        .await
        .expect("opening succeeds");
    let there = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("opening succeeds");
    let state = Some(br#"{"name":"Ada"}"#.as_slice().into());
    let document = there.name.clone();
    there.client.input(Input::Presence { document, state });
    let peer = there.client.node().config().node.to_string();
    until("the presence event arrives", || {
        heard.has("presence", &peer)
    })
    .await;
    heard.0.borrow_mut().clear();
    close(&there).await;
    until("the presence event arrives", || {
        heard.has("presence", &peer)
    })
    .await;
    close(&here).await;
}

#[wasm_bindgen_test]
async fn data_from_an_earlier_tab_link_does_not_start_a_new_handshake() {
    let channel = unique("channel");
    let heard = Rc::new(RefCell::new(Vec::new()));
    let sibling = BroadcastChannel::new(&channel).expect("BroadcastChannel is available");
    let _listener = Listener::new(&sibling, "message", {
        let heard = heard.clone();
        move |event| {
            let message: Array = event
                .unchecked_ref::<MessageEvent>()
                .data()
                .unchecked_into();
            heard.borrow_mut().push(message.get(1).as_f64());
        }
    });
    let joined = Rc::new(Cell::new(0));
    let tabs = Tabs::join(&channel, None, String::from("back again"), {
        let joined = joined.clone();
        move |_| joined.set(joined.get() + 1)
    });
    // Simulate a busy tab that has missed this tab's `BYE` and `HELLO`: it sends `DATA` for the old link, and then `WELCOME`.
    for kind in [2.0, 1.0] {
        let (from, to) = ("busy".into(), "back again".into());
        let content = Array::of2(&to, &Uint8Array::new_with_length(1));
        let message = Array::of5(&3.0.into(), &kind.into(), &from, &to, &content);
        sibling.post_message(&message).expect("the channel is open");
    }
    until("the link is established", || joined.get() == 1).await;
    tabs.expect("BroadcastChannel is available").leave();
    until("the `BYE` message arrives", || {
        heard.borrow().last() == Some(&Some(3.0))
    })
    .await;
    assert_eq!(
        *heard.borrow(),
        [Some(0.0), Some(3.0)],
        "only one `HELLO` and one `BYE` are sent"
    );
}
