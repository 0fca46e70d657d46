//! Plans the clients that upload what an ended one has left; see [`Restart`](driftwood_client_core::driver::Restart).

use std::cell::RefCell;
use std::rc::Rc;

use js_sys::Function;
use wasm_bindgen::JsValue;

use crate::platform::host::{Listener, Timer};
use crate::runtime::client::{Client, tokens};
use crate::setup::Setup;

/// Gives a new client the vaults of an ended one's `RawClient`.
type InheritVaults = Box<dyn Fn(&Client, &JsValue)>;

thread_local! {
    static PLANNED: RefCell<Vec<Rc<Planned>>> = const { RefCell::new(Vec::new()) };
    pub(crate) static INHERIT_VAULTS: RefCell<Option<InheritVaults>> = const { RefCell::new(None) };
}

pub(super) struct Planned {
    pub(super) setup: Setup,
    token_source: Option<Function>,
    previous: JsValue,
    timer: Timer,
    _online: Option<Listener>,
}

/// Plans the client that follows an ended one. The wait does not keep a Node process alive.
pub(super) fn plan(ended: &Client, setup: Setup, start: fn(Rc<Planned>)) {
    cancel(&|it| it.is_same_account(&setup));
    let delay = setup.restart.map_or_default(|it| it.delay);
    let planned = Rc::new_cyclic(|me: &std::rc::Weak<Planned>| {
        let (on_timer, on_online) = (me.clone(), me.clone());
        Planned {
            setup,
            token_source: ended.token_source.borrow().clone(),
            previous: ended.js_handle.get().cloned().unwrap_or_default(),
            timer: Timer::new(move || on_timer.upgrade().into_iter().for_each(start)),
            _online: Listener::global("online", move |_| {
                on_online.upgrade().iter().for_each(|it| it.timer.set(0.0));
            }),
        }
    });
    planned.timer.set(delay.as_millis() as f64);
    planned.timer.unref();
    PLANNED.with_borrow_mut(|all| all.push(planned));
}

/// Drops the planned starts that match.
pub(crate) fn cancel(matches: &dyn Fn(&Setup) -> bool) {
    PLANNED.with_borrow_mut(|all| all.retain(|it| !matches(&it.setup)));
}

impl Planned {
    /// Gives the new client the vaults and the token function of the ended one.
    pub(super) fn configure(&self, client: &Client) {
        INHERIT_VAULTS.with_borrow(|it| it.as_ref().map(|it| it(client, &self.previous)));
        if let Some(source) = &self.token_source {
            tokens::set_source(client, source.clone());
        }
    }
}
