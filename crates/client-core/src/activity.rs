//! Lets futures wait for the next event.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::task::{Poll, Waker};

/// The futures that wait for the next storage or protocol event.
#[derive(Default)]
pub(crate) struct Activity {
    events: Cell<u32>,
    waiting: RefCell<Vec<Waker>>,
}

impl Activity {
    pub(crate) fn next(&self) -> impl Future<Output = ()> + '_ {
        let seen = self.events.get();
        poll_fn(move |context| {
            if self.events.get() != seen {
                return Poll::Ready(());
            }
            self.waiting.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
    }

    pub(crate) fn wake(&self) {
        self.events.set(self.events.get().wrapping_add(1));
        for waker in self.waiting.take() {
            waker.wake();
        }
    }
}
