//! A follower's questions to its source. One is under way at a time, and all reads that arrived before it share it.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub(crate) struct Questions<T> {
    begun: AtomicU64,
    /// The number of the last question that has ended, and its answer.
    last: tokio::sync::Mutex<(u64, T)>,
}

impl<T: Copy> Questions<T> {
    /// The answer to a question that was sent after this call began, by `send` or by another caller.
    pub async fn ask(&self, send: impl Future<Output = T>) -> T {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 <= earlier {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, send.await);
        }
        last.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn callers_that_arrive_during_a_question_share_the_next() {
        let questions = Questions::default();
        let ask = |answer: u8| {
            questions.ask(async move {
                tokio::task::yield_now().await;
                answer
            })
        };
        assert_eq!(tokio::join!(biased; ask(1), ask(2), ask(3)), (1, 2, 2));
        assert_eq!(ask(4).await, 4);
    }
}
