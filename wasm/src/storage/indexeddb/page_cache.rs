//! Keeps transactions from staying open in the back/forward cache.
//!
//! A transaction that has not been told to commit waits for its page. WebKit lets such a transaction enter the cache, where it
//! blocks the database for every tab. `pagehide` therefore aborts these transactions, and their callers repeat them after
//! `pageshow`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use js_sys::{Function, Promise, Set, WeakSet};
use wasm_bindgen::JsCast;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbTransaction;

use crate::platform::host::{self, Listener};

thread_local! {
    static PAGE: Rc<Page> = Rc::new(Page::new());
}

struct Page {
    /// The transactions that wait for this page.
    waiting: Set,
    aborted: WeakSet,
    hidings: Cell<u32>,
    /// While the page is hidden: a promise of `pageshow`, and the function that resolves it.
    hidden: RefCell<Option<(Promise, Function)>>,
    _listeners: [Option<Listener>; 2],
}

impl Page {
    fn new() -> Self {
        Self {
            waiting: Set::default(),
            aborted: WeakSet::new(),
            hidings: Cell::new(0),
            hidden: RefCell::default(),
            _listeners: [
                Listener::global("pagehide", |_| PAGE.with(|page| page.hide())),
                Listener::global("pageshow", |_| PAGE.with(|page| page.show())),
            ],
        }
    }

    fn hide(&self) {
        if self.hidden.borrow().is_none() {
            self.hidings.set(self.hidings.get() + 1);
            let mut show = None;
            let shown = Promise::new(&mut |resolve, _| show = Some(resolve));
            self.hidden.replace(show.map(|show| (shown, show)));
        }
        for transaction in js_sys::Array::from(&self.waiting).iter() {
            if transaction
                .unchecked_ref::<IdbTransaction>()
                .abort()
                .is_ok()
            {
                self.aborted.add(transaction.unchecked_ref());
            }
        }
        self.waiting.clear();
    }

    fn show(&self) {
        if let Some((_, show)) = self.hidden.take() {
            let _ = show.call0(&show);
        }
    }
}

/// Starts to listen for `pagehide`. Call it before the first transaction.
pub(super) fn watch() {
    PAGE.with(|_| ());
}

/// How often the page has been hidden. A lock that was taken before the last time may be gone.
pub(crate) fn hidings() -> u32 {
    PAGE.with(|page| page.hidings.get())
}

/// Registers a transaction that has not been told to commit. If the page is hidden already, this aborts it.
pub(super) fn abort_on_hiding(transaction: &IdbTransaction) {
    PAGE.with(|page| {
        page.waiting.add(transaction);
        if page.hidden.borrow().is_some() {
            page.hide();
        }
    });
}

/// Without an explicit commit, a transaction waits for the page to handle each result. It then aborts if the page
/// closes, and blocks other tabs if the page freezes. Browsers without `commit` keep that behaviour.
pub(crate) fn commit(transaction: &IdbTransaction) {
    let commit: Function = host::member(transaction, "commit").unchecked_into();
    if commit.call0(transaction).is_ok() {
        PAGE.with(|page| page.waiting.delete(transaction));
    }
}

/// Forgets a transaction that has ended. If `pagehide` aborted it, this returns true once the page is shown again.
pub(super) async fn was_interrupted(transaction: &IdbTransaction) -> bool {
    let page = PAGE.with(Rc::clone);
    page.waiting.delete(transaction);
    let was_aborted = page.aborted.has(transaction.unchecked_ref());
    let hidden = page.hidden.borrow().clone();
    if let Some((shown, _)) = hidden.filter(|_| was_aborted) {
        // The promise is never rejected.
        let _ = JsFuture::from(shown).await;
    }
    was_aborted
}
