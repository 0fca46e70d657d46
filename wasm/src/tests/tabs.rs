use std::cell::Cell;

use js_sys::{Array, Uint8Array};
use wasm_bindgen_test::wasm_bindgen_test;
use web_sys::{BroadcastChannel, MessageEvent};

use super::*;
use crate::net::tabs::Tabs;
use crate::platform::host::Listener;

/// Two clients of one page are as two tabs: each has its own channel, its own id, its own store.
async fn two_tabs(name: &str) -> [Rc<Document>; 2] {
    let here = open(name, setup(&[]), &Heard::default())
        .await
        .expect("it opens");
    let there = open(name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("it opens");
    [here, there]
}

#[wasm_bindgen_test]
async fn siblings_see_each_other_without_a_relay() {
    let name = unique("doc");
    let [here, there] = two_tabs(&name).await;
    assert_ne!(here.replica(), there.replica());
    write(&here, "one ");
    until("it arrives", || body(&there) == "one ").await;
    write(&there, "two ");
    until("it arrives", || body(&here) == "two one ").await;
    assert_eq!(
        here.client.connectivity(),
        (crate::runtime::status::State::Local, 1)
    );
    stored(&here).await;
    stored(&there).await;
    assert_eq!(
        records(&name).await.len(),
        2,
        "what both store is stored once"
    );
    close(&here).await;
    until("the other is told", || there.client.connectivity().1 == 0).await;
    close(&there).await;
    let again = open_plain(&name).await;
    assert_eq!(body(&again), "two one ");
    close(&again).await;
}

#[wasm_bindgen_test]
async fn a_late_sibling_gets_what_is_only_in_memory_elsewhere() {
    let name = unique("doc");
    let memory = in_memory(&[]);
    let first = open(&name, memory, &Heard::default())
        .await
        .expect("it opens");
    write(&first, "stored");
    first.commit();
    write(&first, "not ");
    first.commit();
    let second = open_plain(&name).await;
    until("it arrives", || body(&second) == "not stored").await;
    write(&first, "as yet ");
    until("what comes now too", || {
        body(&second) == "as yet not stored"
    })
    .await;
    close(&first).await;
    stored(&second).await;
    close(&second).await;
}

#[wasm_bindgen_test]
async fn what_a_page_writes_as_it_goes_reaches_its_sibling() {
    let [here, there] = two_tabs(&unique("doc")).await;
    write(&here, "before ");
    here.client.suspend();
    until("it arrives", || body(&there) == "before ").await;
    write(&here, "after ");
    until("it arrives", || body(&there) == "after before ").await;
    close(&here).await;
    close(&there).await;
}

#[wasm_bindgen_test]
async fn siblings_share_more_documents_than_a_relay_would_take() {
    let (name, heard) = (unique("doc"), Heard::default());
    let mut many = Vec::new();
    for number in 0..300 {
        let opened = open(&format!("{name}-{number}"), in_memory(&[]), &heard).await;
        many.push(opened.expect("it opens"));
    }
    write(&many[299], "last");
    let last = open_plain(&format!("{name}-299")).await;
    until("it arrives", || body(&last) == "last").await;
    for document in many.iter().chain([&last]) {
        close(document).await;
    }
}

#[wasm_bindgen_test]
async fn presence_comes_and_goes() {
    use driftwood_sync::Input;
    let name = unique("doc");
    let heard = Heard::default();
    let here = open(&name, setup(&[]), &heard).await.expect("it opens");
    let there = open(&name, setup(&[NOWHERE]), &Heard::default())
        .await
        .expect("it opens");
    let state = Some(br#"{"name":"Ada"}"#.as_slice().into());
    let document = there.name.clone();
    there.client.input(Input::Presence { document, state });
    let peer = there.client.node().config().node.to_string();
    until("it is heard", || heard.has(2, &peer)).await;
    heard.0.borrow_mut().clear();
    close(&there).await;
    until("it is heard", || heard.has(2, &peer)).await;
    close(&here).await;
}

#[wasm_bindgen_test]
async fn what_an_earlier_link_still_says_does_not_begin_another() {
    let channel = unique("channel");
    let heard = Rc::new(RefCell::new(Vec::new()));
    let sibling = BroadcastChannel::new(&channel).expect("there are siblings");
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
    // It was busy, and has heard neither that the other went nor that it is back.
    for kind in [2.0, 1.0] {
        let (from, to) = ("busy".into(), "back again".into());
        let content = Array::of2(&to, &Uint8Array::new_with_length(1));
        let message = Array::of5(&2.0.into(), &kind.into(), &from, &to, &content);
        sibling.post_message(&message).expect("it is open");
    }
    until("the link", || joined.get() == 1).await;
    tabs.expect("there are siblings").leave();
    until("its goodbye", || heard.borrow().last() == Some(&Some(3.0))).await;
    assert_eq!(*heard.borrow(), [Some(0.0), Some(3.0)], "one hello");
}
