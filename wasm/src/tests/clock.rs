use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

#[wasm_bindgen_test]
async fn time_goes_on_when_the_computers_clock_is_set_back() {
    let document = open(&unique("doc"), in_memory(&[]), &Heard::default())
        .await
        .expect("it opens");
    let now = || document.client.clock.now().as_millis();
    let (date, member) = (host::global("Date"), JsValue::from("now"));
    let right = Reflect::get(&date, &member).expect("every host has it");
    let begun = now();
    let long_ago = Function::new_no_args("return 1e12");
    Reflect::set(&date, &member, &long_ago).expect("it can be set");
    sleep(40.0).await;
    let later = now();
    // Other tests want it as it was.
    Reflect::set(&date, &member, &right).expect("it can be set");
    assert!(
        (begun + 30..begun + 5_000).contains(&later),
        "{begun} {later}"
    );
    close(&document).await;
}
