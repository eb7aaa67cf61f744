//! A write timeout for sockets whose peer has stopped reading.
//!
//! Answers wait in memory until the peer reads them. Slow senders are bounded by the timeouts of
//! head and body; this is the same for slow receivers.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use syncline_base::net::guarded::{Guard, Guarded};
use tokio::time::{Sleep, sleep};

pub(crate) struct WriteTimer {
    timeout: Duration,
    /// Armed while a write waits.
    waiting: Option<Pin<Box<Sleep>>>,
}

impl WriteTimer {
    /// A stream whose writes fail after `timeout` without progress.
    pub fn around<S>(stream: S, timeout: Duration) -> Guarded<S, WriteTimer> {
        Guarded { stream, guard: WriteTimer { timeout, waiting: None } }
    }
}

impl Guard for WriteTimer {
    fn after_write(&mut self, context: &mut Context<'_>, written: Poll<usize>) -> io::Result<()> {
        if written.is_ready() {
            self.waiting = None;
            return Ok(());
        }
        let timer = self.waiting.get_or_insert_with(|| Box::pin(sleep(self.timeout)));
        if timer.as_mut().poll(context).is_ready() {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer has stopped reading"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::Instant;

    #[tokio::test]
    async fn a_peer_that_takes_nothing_is_given_up() {
        let (ours, mut theirs) = tokio::io::duplex(4);
        let mut stall = WriteTimer::around(ours, Duration::from_millis(20));
        stall.write_all(b"1234").await.unwrap();
        let begun = Instant::now();
        let error = stall.write_all(b"5").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(begun.elapsed() >= Duration::from_millis(20));

        let mut four = [0; 4];
        theirs.read_exact(&mut four).await.unwrap();
        stall.write_all(b"5").await.expect("patience begins anew with each write that waits");
    }
}
