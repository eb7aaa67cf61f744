//! A read timeout that counts bytes, so that a large message may take as long as it needs on a thin link.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::net::guarded::{Guard, Guarded};

/// A stream whose reads fail once nothing has arrived for `silence`.
pub(super) type ReadTimeout<S> = Guarded<S, ReadTimer>;

pub(super) struct ReadTimer {
    silence: Duration,
    heard: Instant,
    timer: Pin<Box<Sleep>>,
}

impl<S> ReadTimeout<S> {
    pub fn new(stream: S, silence: Duration) -> Self {
        let guard = ReadTimer { silence, heard: Instant::now(), timer: Box::pin(sleep(silence)) };
        Guarded { stream, guard }
    }
}

impl Guard for ReadTimer {
    fn after_read(&mut self, context: &mut Context<'_>, read: Poll<usize>) -> io::Result<()> {
        if read.is_ready() {
            self.heard = Instant::now();
            return Ok(());
        }
        // The timer is moved only when it fires, which is cheaper than moving it at each read.
        while self.timer.as_mut().poll(context).is_ready() {
            let deadline = self.heard + self.silence;
            if deadline <= Instant::now() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.timer.as_mut().reset(deadline);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn a_read_fails_once_the_peer_is_silent() {
        let (ours, mut theirs) = tokio::io::duplex(8);
        let mut stream = ReadTimeout::new(ours, Duration::from_millis(20));
        theirs.write_u8(7).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), 7);
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
