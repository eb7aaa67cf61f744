//! Polls a connection again at once if it has woken itself.
//!
//! hyper passes a request's body through a channel within the connection's task, so that task wakes itself with every
//! request. Tokio takes that for a yield, and wakes a second thread to steal the task. That costs more than a point read.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// After so many polls in a row, other tasks get their turn.
const MAX_POLLS: usize = 4;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN_WHILE_POLLING: u8 = 2;

#[derive(Default)]
struct Interceptor {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Interceptor {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let note = |state| (state != IDLE).then_some(WOKEN_WHILE_POLLING);
        if self.state.try_update(Ordering::SeqCst, Ordering::SeqCst, note).is_err() {
            self.task.wake();
        }
    }
}

pub(crate) async fn repolled<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let interceptor = Arc::new(Interceptor::default());
    let waker = Waker::from(interceptor.clone());
    poll_fn(|task| {
        interceptor.task.register(task.waker());
        for _ in 0..MAX_POLLS {
            interceptor.state.swap(POLLING, Ordering::SeqCst);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            let was_woken = interceptor.state.swap(IDLE, Ordering::SeqCst) == WOKEN_WHILE_POLLING;
            if polled.is_ready() || !was_woken {
                return polled;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_future_that_wakes_itself_runs_on_and_still_yields() {
        let wakes = Arc::new(Count::default());
        let waker = Waker::from(wakes.clone());
        let mut polls = 0;
        let restless = poll_fn(|context| {
            polls += 1;
            context.waker().wake_by_ref();
            if polls == MAX_POLLS + 2 { Poll::Ready(()) } else { Poll::Pending }
        });
        let mut future = pin!(repolled(restless));
        assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        assert_eq!(wakes.0.load(Ordering::SeqCst), 1);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_wake_of_another_thread_is_lost() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        std::thread::spawn(move || (0..20_000).try_for_each(|n| sender.blocking_send(n)));
        let sum = tokio::spawn(repolled(async move {
            let mut sum = 0_u64;
            while let Some(n) = receiver.recv().await {
                sum += n;
            }
            sum
        }));
        assert_eq!(sum.await.unwrap(), 19_999 * 10_000);
    }
}
