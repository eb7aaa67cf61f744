//! Commit notifications from a backing server, which wake a reader. They carry no data: the reader polls.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use syncline_base::background::{Background, StopGuard, StopSignal};
use syncline_base::backoff::Backoff;
use syncline_store::{News, ServerPlace};

/// How often the thread checks whether it is to stop.
const STOP_CHECK: Duration = Duration::from_millis(200);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Listens until it is dropped.
pub struct NewsStream {
    _thread: StopGuard,
}

/// Calls `wake` after each commit at `place`, when the connection is lost (the server may be down), and after a
/// reconnect (a commit may have been missed).
pub fn news_stream(
    place: Arc<dyn ServerPlace>,
    wake: impl Fn() + Send + 'static,
) -> io::Result<NewsStream> {
    let listen = move |stop: StopSignal| {
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        let mut pause = Duration::ZERO;
        while stop.sleep(pause) {
            match place.listen() {
                Ok(news) => {
                    backoff.reset();
                    relay(news, &stop, &wake);
                }
                Err(error) => tracing::debug!(%error, "cannot listen to the backing database"),
            }
            pause = backoff.next_pause();
        }
    };
    Ok(NewsStream { _thread: Background::spawn("news", listen)?.detach() })
}

fn relay(mut news: Box<dyn News>, stop: &StopSignal, wake: &impl Fn()) {
    wake();
    while !stop.is_set() {
        match news.wait(STOP_CHECK) {
            Ok(true) => wake(),
            Ok(false) => {}
            Err(_) => return wake(),
        }
    }
}
