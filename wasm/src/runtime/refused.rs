//! Tells the package when a document's refused work changes.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::driver::RefusedWork;

use super::client::Client;

/// Gets the document's name, and the new entry if there is one.
type Listener = Rc<dyn Fn(&Client, &str, Option<&RefusedWork>)>;

thread_local! {
    static LISTENER: RefCell<Option<Listener>> = const { RefCell::new(None) };
}

pub(crate) fn listen(listener: Listener) {
    LISTENER.set(Some(listener));
}

pub(crate) fn tell(client: &Client, name: &str, work: Option<&RefusedWork>) {
    if let Some(listener) = LISTENER.with_borrow(Clone::clone) {
        listener(client, name, work);
    }
}
