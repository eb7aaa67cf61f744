//! When a copy lets go of its log.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_engine::{DatabaseOptions, WorkingCopy};

use crate::support::engine::ok;
use crate::support::expect_soon;
use crate::support::pair::Pair;

/// Ahead by so many hours.
#[derive(Default)]
struct LaterClock(AtomicU64);

impl Clock for LaterClock {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now().0 + self.0.load(SeqCst) * 3_600_000_000)
    }
}

/// An idle follower polls seldom. It took one step of 32 MiB each time, so a large log stayed for hours.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn one_poll_of_an_idle_follower_trims_several_steps() {
    let clock = Arc::new(LaterClock::default());
    let pair = Pair::with(WorkingCopy::Disk, |mut options: DatabaseOptions| {
        options.clock = clock.clone();
        options
    });
    let mut session = pair.writer.session();
    for id in 0..10 {
        ok(&mut session, &[&format!("INSERT INTO t VALUES ({id}, zeroblob(5000000))")]);
    }
    pair.reader.wake();
    expect_soon("it has all commits", || pair.reader.position() == pair.writer.position());
    let log_bytes = || pair.reader.resource_usage().log_bytes;
    assert!(log_bytes() > 32 << 20);

    clock.0.store(25, SeqCst);
    // After the pause between two trims, there is a single poll.
    std::thread::sleep(std::time::Duration::from_secs(1));
    pair.reader.wake();
    expect_soon("the log is empty", || log_bytes() == 0);
    pair.close();
}
