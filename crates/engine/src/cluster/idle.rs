//! Puts the idle databases of a node that has many to sleep, and recounts their rows meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use syncline_base::background::StopSignal;
use syncline_base::change::Position;
use syncline_base::error::Kind;
use syncline_protocol::heal::schedule::recount_pause;

use super::hosted::Hosted;
use super::sleep::fall_asleep;
use crate::database::Database;
use crate::replica::space::retention_cutoff;
use crate::state::health::State;

/// With no more databases than this, all stay awake: waking delays a write by a few milliseconds.
const ALWAYS_AWAKE: usize = 24;

/// A database that has not moved from one look to the next falls asleep.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// A shorter log is not worth waking for. It may consist of empty commits that a backup has yet to store.
const SHORT_LOG_BYTES: u64 = 64 << 10;

#[derive(Default)]
struct LastSeen {
    awake_at: Option<Position>,
    /// The last recount: where, when, and how long it took.
    recount: Option<(Position, Instant, Duration)>,
}

pub(super) fn watch(hosted: impl Fn() -> Vec<Arc<Hosted>>, stop: &StopSignal) {
    let mut seen = BTreeMap::<String, LastSeen>::new();
    while stop.sleep(LOOK_EVERY) {
        let (all, known) = (hosted(), seen.len());
        seen.retain(|key, _| all.binary_search_by(|one| one.key().cmp(key)).is_ok());
        // A placed copy has closed.
        let mut has_freed = seen.len() < known;
        for one in all.iter().take_while(|_| all.len() > ALWAYS_AWAKE && !stop.is_set()) {
            has_freed |= seen.entry(one.key().into()).or_default().look(&one.database, stop);
        }
        if has_freed {
            return_free_memory();
        }
    }
}

impl LastSeen {
    /// Returns whether it may have freed memory.
    fn look(&mut self, database: &Database, stop: &StopSignal) -> bool {
        let (position, every) = (database.position(), database.options().full_every);
        if !database.is_asleep() {
            let is_idle = self.awake_at.replace(position) == Some(position)
                && database.shared().reported_health().state == State::Ok;
            return is_idle && !has_duties(database) && fall_asleep(database).is_ok();
        }
        self.awake_at = None;
        let is_due = |(counted, at, took): (Position, Instant, Duration)| {
            at.elapsed() >= recount_pause(every, took)
                && (counted != position || at.elapsed() >= every)
        };
        if self.recount.is_none_or(is_due) {
            let began = Instant::now();
            recount(database, stop);
            self.recount = Some((position, Instant::now(), began.elapsed()));
            if has_expired_log(database) {
                drop(database.awake());
            }
        }
        database.readers().release_if_unused()
    }
}

fn has_duties(database: &Database) -> bool {
    let shared = database.shared();
    shared.write_rules.has_shared_log()
        || shared.has_deadlines()
        || shared.options.keeps_short_log()
}

/// Only a copy that is awake trims its log.
fn has_expired_log(database: &Database) -> bool {
    let (bytes, oldest) = database.with_reader(|reader| reader.log_extent()).unwrap_or_default();
    let cutoff = retention_cutoff(database.shared(), false);
    bytes > SHORT_LOG_BYTES && oldest.is_some_and(|at| at < cutoff)
}

/// A copy that differs is woken and stays awake, so that its own checks deal with it.
pub(super) fn recount(database: &Database, stop: &StopSignal) {
    let shared = database.shared();
    let difference = match shared.recount_and_check(stop) {
        Ok(report) if report.equal => {
            shared.counters.verified.store(report.position.version.0, Ordering::Relaxed);
            return shared.counters.verified_when.store(shared.now().0, Ordering::Relaxed);
        }
        Ok(report) => report.difference(),
        Err(error) if error.kind() == Kind::Corrupt => Some(error.to_string()),
        Err(_) if stop.is_set() => return,
        Err(error) => {
            return tracing::warn!(database = %shared.options.name, %error, "could not recount the rows");
        }
    };
    shared.record_recount(difference);
    drop(database.awake());
}

/// In an idle process, allocators keep freed memory unless they are asked. SQLite allocates from the C library.
fn return_free_memory() {
    #[cfg(feature = "mimalloc")]
    {
        use mimalloc as _;
        // SAFETY: this is its signature in mimalloc.h, and it has no preconditions.
        unsafe extern "C" {
            safe fn mi_collect(force: bool);
        }
        mi_collect(true);
    }
    // SAFETY: it has no preconditions.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::malloc_trim(0)
    };
}
