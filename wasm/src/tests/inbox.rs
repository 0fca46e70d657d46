use std::cell::Cell;

use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

const MESSAGES: usize = 100;

/// Creates a stand-in for the TypeScript wrapper that blocks for five milliseconds on each change event, and counts those events.
fn slow_face(told: &Rc<Cell<usize>>) -> Sink {
    let told = told.clone();
    let sink = Closure::<dyn FnMut(String)>::new(move |event: String| {
        if event == "changes" {
            told.set(told.get() + 1);
            let begun = host::now_ms();
            while host::now_ms() < begun + 5 {}
        }
    });
    sink_of(&sink.into_js_value())
}

#[wasm_bindgen_test]
async fn a_flood_of_messages_does_not_block_the_event_loop() {
    use_new_database();
    let name = unique("doc");
    let writer = open(&name, in_memory(&[]), &Heard::default())
        .await
        .expect("opening succeeds");
    let told = Rc::new(Cell::new(0));
    let reader = registry::find_or_start(in_memory(&[NOWHERE]).into(), &|_| ())
        .await
        .expect("the client starts");
    let reader = reader
        .open(
            DocumentName::new(&name).expect("the name is valid"),
            Some(slow_face(&told)),
        )
        .await
        .expect("opening succeeds");
    write(&writer, "first ");
    until("the change arrives", || body(&reader) == body(&writer)).await;

    // Each commit is a separate message. The loop never yields, so all messages are in flight at once.
    for i in 0..MESSAGES {
        write(&writer, &format!("{i} "));
        writer.commit();
    }
    let mut most = 0;
    while body(&reader) != body(&writer) {
        let before = told.get();
        sleep(0.0).await;
        most = most.max(told.get() - before);
    }
    assert!(
        told.get() > MESSAGES / 2,
        "expected a separate event for most messages, got {}",
        told.get()
    );
    assert!(most <= 10, "the page had to wait for {most} messages");
    close(&writer).await;
    close(&reader).await;
}
