//! Polls a future only after its own waker has fired, and not each time another future wakes the same task.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

struct Signal {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

/// Runs `future`, but polls it only after its own waker was used.
pub(super) fn when_woken<F: Future>(
    mut future: Pin<&mut F>,
) -> impl Future<Output = F::Output> + '_ {
    let signal = Arc::new(Signal {
        is_woken: AtomicBool::new(true),
        task: AtomicWaker::new(),
    });
    let waker = Waker::from(Arc::clone(&signal));
    poll_fn(move |context| {
        // Register first, so that a wake-up after the check reaches the task.
        signal.task.register(context.waker());
        if signal.is_woken.swap(false, Ordering::AcqRel) {
            future.as_mut().poll(&mut Context::from_waker(&waker))
        } else {
            Poll::Pending
        }
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_future_is_polled_at_first_and_then_only_after_its_own_wake_up() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let polls = Cell::new(0);
        let counted = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(context)
        }));
        let mut future = pin!(when_woken(counted));
        for _ in 0..3 {
            assert_eq!(future.as_mut().now_or_never(), None);
        }
        sender.send(7).expect("the receiver is alive");
        assert_eq!((future.now_or_never(), polls.get()), (Some(Ok(7)), 2));
    }
}
