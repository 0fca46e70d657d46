//! The contract of [`Backend`], on each implementation.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::storage::backend::{
    Backend, COMMITS, FENCED, Fetched, Key, LockResult, Part, Range, Result, Step, Transaction,
    Write,
};
use driftwood_client_core::storage::memory::Memory;
use js_sys::{Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use wasm_bindgen_test::wasm_bindgen_test;

use super::{unique, until_async};
use crate::storage::adapter::{self, Adapter};
use crate::storage::indexeddb::IndexedDb;

fn put(parts: &[&str], value: &str) -> Write {
    Write::Put(Key::new(parts), value.as_bytes().into())
}

fn append(value: &str) -> Write {
    Write::Append(value.as_bytes().into())
}

fn section(name: &str) -> Range {
    Range::under(Key::new(&[name]))
}

fn commits() -> Range {
    Range::numbered_from(COMMITS, 1)
}

/// Begins the transaction during the call.
fn write(
    backend: &dyn Backend,
    writes: Vec<Write>,
    fence: Option<Key>,
) -> impl Future<Output = Result<Fetched>> + use<> {
    backend.transact(Transaction::Write {
        writes,
        fence,
        then_read: commits(),
        extra_time: Duration::ZERO,
    })
}

async fn read(backend: &dyn Backend, range: Range) -> Vec<(Key, String)> {
    let fetched = backend.transact(Transaction::Read(vec![range.clone()]));
    let (found, rows) = fetched.await.unwrap().remove(0);
    assert_eq!(found, range);
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (rows.into_iter().map(|it| (it.0, text(&it.1.bytes())))).collect()
}

async fn values(backend: &dyn Backend, range: Range) -> Vec<String> {
    let rows = read(backend, range).await;
    rows.into_iter().map(|it| it.1).collect()
}

async fn keys_have_one_order(backend: &dyn Backend) {
    let text = |it: &str| Part::Text(it.into());
    // By UTF-16 code units, the emoji comes before U+FFFD.
    let parts = [0, 9, 10, (1 << 53) - 1].map(Part::Number).into_iter();
    let parts = parts.chain(["", "\0", "A", "a", "a b", "a/b", "é", "😀", "\u{fffd}"].map(text));
    let keys: Vec<_> = parts.map(|it| Key::new(&["order"]).with(it)).collect();
    assert!(keys.is_sorted());
    let puts = keys.iter().rev();
    let mut writes: Vec<_> = (puts.map(|it| Write::Put(it.clone(), b"x"[..].into()))).collect();
    writes.extend([put(&["orde"], "before"), put(&["order2"], "after")]);
    write(backend, writes, None).await.unwrap();
    for range in [section("order"), section("order").keys_only()] {
        let found = read(backend, range).await.into_iter();
        assert_eq!(found.map(|it| it.0).collect::<Vec<_>>(), keys);
    }
    let between = Range::new(keys[2].clone(), keys[5].clone());
    assert_eq!(read(backend, between).await.len(), 4);
    assert_eq!(read(backend, Range::only(keys[7].clone())).await.len(), 1);
    assert_eq!(read(backend, Range::only(Key::new(&["order"]))).await, []);
}

async fn writes_apply_in_order(backend: &dyn Backend) {
    let first = vec![put(&["row", "a"], "1"), put(&["row", "b"], "2")];
    write(backend, first, None).await.unwrap();
    let second = vec![
        put(&["row", "c"], "3"),
        Write::Delete(section("row")),
        put(&["row", "b"], "4"),
        put(&["row", "d"], "5"),
        put(&["row", "d"], ""),
    ];
    write(backend, second, None).await.unwrap();
    assert_eq!(values(backend, section("row")).await, ["4", ""]);
}

async fn commit_numbers_are_never_reused(one: &dyn Backend, other: &dyn Backend) {
    let mut last = 0;
    for backend in [one, other, one] {
        let writes = vec![Write::Delete(commits()), append("commit")];
        let returned = write(backend, writes, None).await.unwrap();
        let stored = read(backend, commits()).await;
        assert_eq!(stored.len(), 1);
        let number = stored[0].0.number(1).unwrap();
        assert!(number > last);
        last = number;
        for (_, rows) in returned {
            let (key, value) = rows.last().unwrap();
            assert_eq!((key, &*value.bytes()), (&stored[0].0, &b"commit"[..]));
        }
    }
}

async fn a_fence_stops_the_whole_write(one: &dyn Backend, other: &dyn Backend) {
    let fence = Key::new(&["fence"]);
    let attempt = |value| {
        let writes = vec![put(&["fenced"], value), append(value)];
        write(one, writes, Some(fence.clone()))
    };
    attempt("first").await.unwrap();
    assert_eq!(read(one, Range::only(fence.clone())).await, []);
    write(other, vec![put(&["fence"], "up")], None)
        .await
        .unwrap();
    assert_eq!(attempt("second").await.err().unwrap().code, FENCED);
    assert_eq!(values(one, section("fenced")).await, ["first"]);
    assert_eq!(values(one, commits()).await.last().unwrap(), "first");
    assert_eq!(values(one, section("fence")).await, ["up"]);
}

async fn a_transaction_follows_those_begun_earlier(one: &dyn Backend, other: &dyn Backend) {
    drop(write(one, vec![put(&["turn"], "first")], None));
    drop(write(other, vec![put(&["turn"], "second")], None));
    assert_eq!(values(one, section("turn")).await, ["second"]);
}

async fn updates_are_isolated(one: &dyn Backend, other: &dyn Backend) {
    let extend = |fetched: &Fetched| match &fetched[..] {
        [_] => Step::Read(vec![section("tally")]),
        [_, (_, rows)] => {
            let length = rows.first().map_or(0, |it| it.1.bytes().len());
            Step::Commit(vec![put(&["tally"], &"|".repeat(length + 1))])
        }
        _ => unreachable!("two ranges were read"),
    };
    let update = || Transaction::Update(vec![commits()], Rc::new(extend));
    for begun in [one, other, one, other].map(|it| it.transact(update())) {
        begun.await.unwrap();
    }
    assert_eq!(values(one, section("tally")).await, ["||||"]);
}

async fn a_lock_has_one_holder(one: &dyn Backend, other: &dyn Backend) {
    let name = unique("lock");
    let held = one.try_lock(&name).await;
    assert!(matches!(held, LockResult::Held(_)));
    for backend in [one, other] {
        assert!(matches!(backend.try_lock(&name).await, LockResult::Busy));
    }
    drop(held);
    let is_free = async || matches!(other.try_lock(&name).await, LockResult::Held(_));
    until_async("the lock is free", is_free).await;
}

/// Checks two connections to the same rows.
async fn check(one: &dyn Backend, other: &dyn Backend) {
    keys_have_one_order(one).await;
    writes_apply_in_order(one).await;
    commit_numbers_are_never_reused(one, other).await;
    a_fence_stops_the_whole_write(one, other).await;
    a_transaction_follows_those_begun_earlier(one, other).await;
    updates_are_isolated(one, other).await;
    a_lock_has_one_holder(one, other).await;
}

#[wasm_bindgen_test]
async fn memory_meets_the_contract() {
    let memory = Rc::new(RefCell::new(Memory::default()));
    check(&memory, &memory.clone()).await;
}

#[wasm_bindgen_test]
async fn indexeddb_meets_the_contract() {
    let name = unique("contract");
    let open = async || IndexedDb::open(&name, Duration::ZERO).await.unwrap();
    check(&open().await, &open().await).await;
}

/// Resolves to an opener of the package's bridge, on an adapter with a `Map`. `cargo xtask test` bundles the bridge.
const ADAPTER: &str = r#"
    return import(new URL("/pkg/test/bridge.js", location.href)).then(({ Bridge }) => {
        const [bridge, rows, locks] = [new Bridge(), new Map(), new Set()];
        const reader = {
            get: async (key) => rows.get(key),
            keys: async (first, last) => [...rows.keys()].filter((key) => first <= key && key <= last).sort(),
        };
        const connection = {
            async transact(run) {
                for (const [key, value] of await run(reader)) value ? rows.set(key, value) : rows.delete(key);
            },
            tryLock: async (name) => (locks.has(name) ? undefined : locks.add(name) && (() => locks.delete(name))),
            close: async () => {},
        };
        return (name) => bridge.open({ open: async () => connection }, name);
    });
"#;

#[wasm_bindgen_test]
async fn a_storage_adapter_meets_the_contract() {
    let loading = Function::new_no_args(ADAPTER).call0(&JsValue::UNDEFINED);
    let opener = JsFuture::from(loading.unwrap().unchecked_into::<Promise>()).await;
    let opener = opener.expect("the bridge is bundled; run `cargo xtask test --only wasm`");
    adapter::OPENER.set(Some(opener.unchecked_into()));
    let open = async || Adapter::open("contract").await.unwrap();
    check(&open().await, &open().await).await;
}
