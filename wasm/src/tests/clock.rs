use wasm_bindgen_test::wasm_bindgen_test;

use super::*;

#[wasm_bindgen_test]
async fn protocol_time_advances_when_the_system_clock_is_set_back() {
    use_new_database();
    let document = open(&unique("doc"), in_memory(&[]), &Heard::default())
        .await
        .expect("opening succeeds");
    let now = || document.client.now().as_millis();
    let (date, member) = (host::global("Date"), JsValue::from("now"));
    let right = Reflect::get(&date, &member).expect("`Date.now` exists");
    let begun = now();
    let long_ago = Function::new_no_args("return 1e12");
    Reflect::set(&date, &member, &long_ago).expect("the property is writable");
    sleep(40.0).await;
    let later = now();
    // Restore `Date.now` for the other tests.
    Reflect::set(&date, &member, &right).expect("the property is writable");
    assert!(
        (begun + 30..begun + 60_000).contains(&later),
        "{begun} {later}"
    );
    close(&document).await;
}
