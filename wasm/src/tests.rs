//! Tests that run in a real browser, with its IndexedDB, Web Locks and BroadcastChannel.

mod backends;
mod clock;
mod convert;
mod documents;
mod gc;
mod inbox;
mod indexeddb;
mod journal;
mod page;
mod replica_pool;
mod rich;
mod stash;
mod storage_failures;
mod tabs;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::driver::io::{Content as _, Host as _};
use driftwood_client_core::storage::backend::Range;
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::layout::CopyId;
use driftwood_client_core::storage::replica_pool::lock_name;
use driftwood_client_core::storage::{adoption, inventory, loading};
use driftwood_crdt::{Kind, Path, ReplicaId};
use driftwood_sync::{DocumentName, Level};
use js_sys::{Function, Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::runtime::client::{page_lifecycle, registry};
use crate::runtime::document::Document;
use crate::runtime::document::sink::Sink;
use crate::setup::Setup;
use crate::storage::opening;

wasm_bindgen_test::wasm_bindgen_test_configure!(run_in_browser);

/// Waits for `ms` milliseconds.
async fn sleep(ms: f64) {
    let mut timer = None;
    let promise = Promise::new(&mut |resolve, _| {
        let once = Timer::new(move || {
            resolve
                .call0(&JsValue::UNDEFINED)
                .expect("resolving a promise does not throw");
        });
        once.set(ms);
        timer = Some(once);
    });
    JsFuture::from(promise)
        .await
        .expect("the promise is never rejected");
}

/// Waits until `holds` returns `true`. Panics after a minute or more.
async fn until(what: &str, holds: impl Fn() -> bool) {
    until_async(what, async || holds()).await;
}

async fn until_async(what: &str, holds: impl AsyncFn() -> bool) {
    for _ in 0..6_000 {
        if holds().await {
            return;
        }
        sleep(10.0).await;
    }
    panic!("timed out waiting until {what}");
}

/// Waits until the browser has released the lock of a replica ID, which it does some time after the lease is dropped.
async fn unlocked(replica: ReplicaId) {
    let query =
        "return navigator.locks.query().then(({ held }) => held.some((it) => it.name === name))";
    let is_held = Function::new_with_args("name", query);
    let name = JsValue::from(lock_name(replica));
    until_async("the replica ID is unlocked", async || {
        let answer = is_held.call1(&JsValue::UNDEFINED, &name);
        let answer: Promise = answer.expect("Web Locks exist").unchecked_into();
        JsFuture::from(answer).await == Ok(JsValue::FALSE)
    })
    .await;
}

/// Returns a name that neither another test nor an earlier run uses.
fn unique(what: &str) -> String {
    format!("{what}-{:016x}", host::random_u64())
}

thread_local! {
    static DATABASE: RefCell<String> = RefCell::new(unique("db"));
}

/// Gives the running test its own database. A client can outlive its test, and would otherwise act as one more tab that comes, goes
/// and leases replica IDs.
fn use_new_database() {
    DATABASE.set(unique("db"));
}

fn database_name() -> String {
    DATABASE.with_borrow(Clone::clone)
}

async fn database() -> Rc<Database> {
    opening::open(&database_name())
        .await
        .expect("IndexedDB is available")
}

/// The events that a document emitted.
#[derive(Clone, Default)]
struct Heard(Rc<RefCell<Vec<(String, String)>>>);

impl Heard {
    fn sink(&self) -> Sink {
        let heard = self.0.clone();
        let sink = Closure::<dyn FnMut(String, JsValue, JsValue)>::new(
            move |event: String, a: JsValue, _| {
                heard
                    .borrow_mut()
                    .push((event, a.as_string().unwrap_or_default()));
            },
        );
        sink_of(&sink.into_js_value())
    }

    fn has(&self, event: &str, code: &str) -> bool {
        self.0
            .borrow()
            .contains(&(event.to_string(), code.to_owned()))
    }
}

/// Creates a stand-in for the TypeScript wrapper, which passes each document event to the function `emit`.
fn sink_of(emit: &JsValue) -> Sink {
    let sink = Object::new();
    let always = Function::new_no_args("return 2");
    for (name, call) in [("tell", emit), ("listens", &always)] {
        Reflect::set(&sink, &name.into(), call).expect("a new object is writable");
    }
    sink.unchecked_into()
}

/// Returns options under which documents are kept only in memory.
fn in_memory(relays: &[&str]) -> Setup {
    Setup {
        memory: true,
        ..setup(relays)
    }
}

fn setup(relays: &[&str]) -> Setup {
    Setup {
        database: database_name(),
        relays: relays.iter().map(ToString::to_string).collect(),
        ..Setup::default()
    }
}

/// The address of a relay that does not exist. Opening a document with it creates a second client, which acts as another tab.
const NOWHERE: &str = "ws://127.0.0.1:9/sync";

async fn open(name: &str, setup: Setup, heard: &Heard) -> Result<Rc<Document>, Failure> {
    let client = registry::find_or_start(setup.into(), &|_| ()).await?;
    let name = DocumentName::new(name).expect("the name is valid");
    let opened = client.open(name, Some(heard.sink())).await;
    if opened.is_err() {
        client.release();
    }
    opened
}

async fn open_plain(name: &str) -> Rc<Document> {
    open(name, setup(&[]), &Heard::default())
        .await
        .expect("opening succeeds")
}

async fn close(document: &Rc<Document>) {
    document.close().await.expect("closing stores all changes");
}

/// Inserts at the start of the text `body`.
fn write(document: &Document, text: &str) -> f64 {
    let path = Path::root("body", Kind::Text);
    let handle = document.handles.borrow_mut().of(&path);
    let edit =
        |node: driftwood_crdt::NodeEdit<'_>| driftwood_crdt::TextEdit::from(node).insert(0, text);
    let written = document.edit(handle, Kind::Text, edit);
    written.expect("the edit is valid").1
}

fn body(document: &Document) -> String {
    document.doc.borrow().text("body").to_string()
}

async fn stored(document: &Document) {
    document.commit();
    until("the document is stored", || {
        document.unsaved(Level::Local) == 0
    })
    .await;
}

/// Waits until a write of the document's store has failed.
async fn failed(document: &Document) {
    let store = document.client.store().expect("the client has a store");
    until("the write fails", || store.failure().is_some()).await;
}

fn guest_copy(name: &str) -> CopyId {
    CopyId::new(None, &DocumentName::new(name).expect("the name is valid"))
}

/// Reads a document's copy over a new connection, as another tab would.
async fn stored_copy(name: &str) -> StoredCopy {
    let (database, id) = (database().await, guest_copy(name));
    let copy = database.read(|view| StoredCopy::read(view, &id)).await;
    copy.expect("the read succeeds")
}

/// The keys of a document's records.
async fn records(name: &str) -> Vec<Rc<str>> {
    let records = stored_copy(name).await.records;
    records.into_iter().map(|it| it.0).collect()
}

async fn assert_is_stored(document: &Document, text: &str) {
    let copy = stored_copy(document.name.as_str()).await;
    let loaded = loading::load(document.replica(), &copy.records, &copy.head.version);
    let loaded = loaded.expect("the records load");
    assert_eq!(loaded.doc.text("body").to_string(), text);
    assert!(loaded.damaged.is_empty());
}

/// The values of some rows.
async fn rows(range: Range) -> Vec<Vec<u8>> {
    let database = database().await;
    let values = database.read(|view| {
        let rows = view.rows(range.clone()).iter();
        rows.map(|it| it.1.bytes().into_owned()).collect()
    });
    values.await.expect("the read succeeds")
}

/// The names of the documents that `user` may open.
async fn listed(user: Option<&str>) -> Vec<String> {
    let database = database().await;
    let names = database.read(|view| inventory::documents(view, user)).await;
    let names = names.expect("the documents can be listed");
    names.iter().map(ToString::to_string).collect()
}

/// Writes changes over a new connection, as another tab would.
async fn store_elsewhere(changes: &Changes) {
    let written = database().await.write(changes, None, Duration::ZERO);
    written.await.expect("the write succeeds");
}

/// Deletes a guest copy without an entry in the removal log, as a tab does in which a user signs in.
async fn adopt_elsewhere(name: &DocumentName) {
    let database = database().await;
    let adopted = adoption::adopt(&database, name, &"heir".into()).await;
    adopted.expect("the copy moves");
}

/// Simulates a full disk: until this value is dropped, every IndexedDB `add` and `put` throws.
struct FullDisk {
    stores: JsValue,
    methods: [(JsValue, JsValue); 2],
}

impl FullDisk {
    fn new() -> Self {
        let stores = Reflect::get(&host::global("IDBObjectStore"), &"prototype".into());
        let stores = stores.expect("`IDBObjectStore` has a prototype");
        let full = Function::new_no_args("throw new DOMException('no room', 'QuotaExceededError')");
        let methods = ["add", "put"].map(|name| {
            let method = host::member(&stores, name);
            Reflect::set(&stores, &name.into(), &full).expect("the property is writable");
            (name.into(), method)
        });
        Self { stores, methods }
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        for (name, method) in &self.methods {
            Reflect::set(&self.stores, name, method).expect("the property is writable");
        }
    }
}
