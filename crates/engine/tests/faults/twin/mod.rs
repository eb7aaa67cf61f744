//! A writer, its readers and plain SQLite run the same program, and then hold the same rows.
//!
//! ```text
//!   grammar ──▶ program ──▶ script ──▶ trial ──┬── nodes    writer and readers
//!   (random)    (a seed)    (steps)            ├── plain    SQLite beside them
//!                              ▲               ╰── server   PostgreSQL, where that is the backing database
//!                              │                    │
//!                            reduce ◀── compare ◀───╯ answers to the catalogue's queries
//! ```

mod answers;
mod catalogue;
mod checks;
mod compare;
mod dice;
mod grammar;
mod nodes;
mod plain;
mod program;
mod programs;
mod reduce;
mod requests;
mod script;
mod server;
mod shorten;
mod trial;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use reduce::replay;
use script::Script;

use crate::support::seed_asked_for;

/// Enough to begin with; each is made small, which takes time.
const MOST_FAILURES: usize = 5;
const THREADS: usize = 2;

/// How many programs run, and with what.
pub struct Hunt {
    pub on_postgres: bool,
    pub programs: u64,
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|value| value.parse().expect("it is a number"))
}

impl Hunt {
    /// Panics with the programs after which something differed.
    ///
    /// `SYNCLINE_SEED` runs one program and prints it, `SYNCLINE_PROGRAMS` so many whatever they show;
    /// `SYNCLINE_UNLIKE` makes it a difference if a statement fails only here, or only in SQLite.
    /// `SYNCLINE_FIRST` resumes a long run at that seed.
    pub fn run(&self) {
        if let Some(seed) = seed_asked_for() {
            let (script, ran) = program::run(seed, self.on_postgres, unlike());
            println!("{script}");
            return ran.unwrap_or_else(|finding| panic!("{finding}"));
        }
        let first = number("SYNCLINE_FIRST").unwrap_or(0);
        let (next, failures, began) =
            (AtomicU64::new(first), Mutex::new(Vec::new()), Instant::now());
        thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| self.work(&next, &failures));
            }
        });
        let failures = failures.into_inner().expect("no thread panicked");
        println!("{} programs in {:?}", next.into_inner() - first, began.elapsed());
        assert!(
            failures.is_empty(),
            "{} programs differed:\n{}",
            failures.len(),
            failures.join("\n")
        );
    }

    fn work(&self, next: &AtomicU64, failures: &Mutex<Vec<String>>) {
        let wanted = number("SYNCLINE_PROGRAMS");
        let programs = wanted.unwrap_or(self.programs);
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            let is_over = seed >= programs;
            let has_failed = failures.lock().unwrap().len() >= MOST_FAILURES && wanted.is_none();
            if is_over || has_failed {
                next.fetch_sub(1, Ordering::Relaxed);
                return;
            }
            if let Some(failure) = self.failure(seed) {
                println!("{failure}");
                failures.lock().unwrap().push(failure);
            }
        }
    }

    /// The reduced program of a seed, if something differed after it.
    fn failure(&self, seed: u64) -> Option<String> {
        let (script, ran) = program::run(seed, self.on_postgres, unlike());
        let finding = ran.err()?;
        let length = script.steps.len();
        let (script, finding) = reduce::reduce(script, finding, unlike(), Duration::from_secs(20));
        let left = script.steps.len();
        Some(format!("== seed {seed}, {left} of {length} steps: {finding}{script}"))
    }
}

fn unlike() -> bool {
    std::env::var_os("SYNCLINE_UNLIKE").is_some()
}
