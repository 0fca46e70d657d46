//! Runs the driver's futures in a shell that has no executor.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

struct IsDue(AtomicBool);

impl Wake for IsDue {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

type Task = (Arc<IsDue>, Pin<Box<dyn Future<Output = ()>>>);

/// An executor that polls its futures in the order in which they were spawned. Only this thread may wake them.
#[derive(Default)]
pub struct Tasks(RefCell<Vec<Task>>);

impl Tasks {
    /// Adds a future, which the next [`Self::run`] polls.
    pub fn spawn(&self, future: Pin<Box<dyn Future<Output = ()>>>) {
        let is_due = Arc::new(IsDue(AtomicBool::new(true)));
        self.0.borrow_mut().push((is_due, future));
    }

    /// Polls each future that is new or has been woken, once.
    pub fn run(&self) {
        let mut tasks = self.0.take();

        tasks.retain_mut(|(is_due, future)| {
            !is_due.0.swap(false, Ordering::Relaxed) || {
                let waker = Waker::from(Arc::clone(is_due));
                let mut context = Context::from_waker(&waker);
                future.as_mut().poll(&mut context).is_pending()
            }
        });
        tasks.append(&mut self.0.take());
        self.0.replace(tasks);
    }

    /// Returns whether the next [`Self::run`] has anything to poll.
    pub fn has_due(&self) -> bool {
        let tasks = self.0.borrow();
        tasks.iter().any(|(it, _)| it.0.load(Ordering::Relaxed))
    }

    /// Drops all futures, which may hold the last references to their shell.
    pub fn clear(&self) {
        drop(self.0.take());
    }
}
