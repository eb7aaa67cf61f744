//! Locks in the library.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_engine::{Database, DatabaseOptions, Lock, LockOutcome};

use crate::support::engine::{assert_proved, count, ok, options, run, wait};
use crate::support::expect_soon;

const LONG: Duration = Duration::from_secs(600);

pub fn take(database: &Database, name: &str, owner: &str, ttl: Duration) -> Lock {
    match wait(database.acquire_lock(name, owner, ttl, Duration::from_secs(30))).unwrap() {
        LockOutcome::Acquired(lock) => lock,
        held => panic!("{held:?}"),
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_holder_that_slept_changes_nothing_even_in_an_open_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    let mut session = database.session();
    ok(&mut session, &["CREATE TABLE t (n)"]);
    session.set_fence(Some(take(&database, "job", "slow", Duration::from_secs(2)).fence()));
    ok(&mut session, &["INSERT INTO t VALUES (1)", "BEGIN", "INSERT INTO t VALUES (2)"]);
    session.set_fence(None);
    expect_soon("it expires", || database.locks().unwrap().is_empty());
    assert_eq!(run(&mut session, &["COMMIT"]), ["LOCK_LOST"]);
    assert!(session.is_autocommit());
    take(&database, "job", "slow", LONG);
    assert_eq!(run(&mut session, &["INSERT INTO t VALUES (3)", "DROP TABLE t"]), ["LOCK_LOST"; 2]);
    assert_eq!(count(&mut session, "t"), 1);
    assert_eq!(run(&mut database.session(), &["DELETE FROM syncline_locks"]).len(), 1);
    assert_proved(&database, database.position());
}

#[test]
fn waiters_are_served_in_order_and_one_that_comes_back_goes_last() {
    let dir = tempfile::tempdir().unwrap();
    let (database, served) =
        (&Database::open(options(dir.path())).unwrap(), &Mutex::new(Vec::new()));
    let first = take(database, "job", "first", LONG);
    // A waiter may learn of its release so late that the next one is back in the line before it.
    let asked = &Mutex::new(Vec::new());
    // The first waiter keeps the lock until the latecomer has its answer. Otherwise the latecomer's own turn could come.
    let may_release = &tokio::sync::Mutex::new(());
    let until_answered = may_release.try_lock().unwrap();
    let waiter = |n: usize| async move {
        for _ in 0..3 {
            asked.lock().unwrap().push(n);
            let LockOutcome::Acquired(lock) =
                database.acquire_lock("job", &n.to_string(), LONG, LONG).await.unwrap()
            else {
                panic!()
            };
            served.lock().unwrap().push((n, lock.token));
            drop(may_release.lock().await);
            database.release_lock(&lock.fence()).await.unwrap();
        }
    };
    let holder = async {
        let renewed = database.acquire_lock("job", "first", LONG, Duration::ZERO).await.unwrap();
        assert!(
            matches!(renewed, LockOutcome::Acquired(lock) if lock.token == first.token),
            "a renewal passes the line"
        );
        database.release_lock(&first.fence()).await.unwrap();
        assert!(matches!(
            database.acquire_lock("job", "late", LONG, Duration::ZERO).await.unwrap(),
            LockOutcome::HeldBy(_)
        ));
        drop(until_answered);
    };
    wait(futures_util::future::join(join_all((0..12).map(waiter)), holder));
    let (owners, tokens): (Vec<_>, Vec<_>) = served.lock().unwrap().iter().copied().unzip();
    assert_eq!(owners[..12], (0..12).collect::<Vec<_>>());
    assert_eq!(owners, *asked.lock().unwrap());
    assert!(tokens.is_sorted_by(|a, b| a < b));
}

#[derive(Default)]
struct HoursOff(AtomicI64);

impl Clock for HoursOff {
    fn now(&self) -> Timestamp {
        Timestamp(
            SystemClock.now().0.wrapping_add_signed(self.0.load(Ordering::Relaxed) * 3_600_000_000),
        )
    }
}

#[test]
fn tokens_grow_over_a_restore_and_a_clock_that_jumps() {
    let ([dir, restored], clock) =
        ([(); 2].map(|()| tempfile::tempdir().unwrap()), Arc::new(HoursOff::default()));
    let open = |dir: &tempfile::TempDir| {
        Database::open(DatabaseOptions { clock: clock.clone(), ..options(dir.path()) }).unwrap()
    };
    let mut tokens = Vec::new();
    for start in 0..4 {
        let database = open(&dir);
        tokens.push(take(&database, &format!("start {start}"), "me", LONG).token);
        database.close();
        if start == 0 {
            std::fs::copy(dir.path().join("main.db"), restored.path().join("main.db")).unwrap();
        }
    }
    let database = open(&restored);
    for hours in [0, 5, -5, 0] {
        clock.0.store(hours, Ordering::Relaxed);
        let lock = take(&database, "job", "me", LONG);
        wait(database.release_lock(&lock.fence())).unwrap();
        tokens.push(lock.token);
        assert_eq!(
            database.locks().unwrap().iter().map(|lock| lock.token).collect::<Vec<_>>(),
            tokens[..1],
            "no jump ends a lock"
        );
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn an_expired_lock_goes_to_the_next_in_line_or_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let database =
        Database::open(DatabaseOptions { lease: Duration::from_secs(3), ..options(dir.path()) })
            .unwrap();
    let [first, _] =
        ["a", "b"].map(|owner| take(&database, "job", owner, Duration::from_millis(200)));
    assert_eq!(wait(database.release_lock(&first.fence())).unwrap_err().code(), "LOCK_LOST");
    expect_soon("only the counter is left", || {
        count(&mut database.session(), "syncline_locks") == 1
    });
}
