//! Lets another thread watch long work, without a parameter in every function on the way to it.
//!
//! The work reports to the gauge of its thread. On a thread without one, reporting does nothing.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

const ROWS_PER_REPORT: u64 = 1024;

thread_local! {
    static CURRENT: RefCell<Option<Gauge>> = const { RefCell::new(None) };
}

/// How far one stage of the work has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// What is counted, or what is being done if nothing is.
    pub what: String,
    pub done: u64,
    /// Zero if unknown.
    pub total: u64,
}

#[derive(Clone, Default)]
pub struct Gauge(Arc<Mutex<Option<Reading>>>);

impl Gauge {
    /// Runs `work`, and takes its reports until it ends.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = work();
        CURRENT.set(outer);
        *self.reading() = None;
        result
    }

    pub fn read(&self) -> Option<Reading> {
        self.reading().clone()
    }

    fn reading(&self) -> MutexGuard<'_, Option<Reading>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn update(change: impl FnOnce(&mut Option<Reading>)) {
    CURRENT.with_borrow(|gauge| {
        if let Some(gauge) = gauge {
            change(&mut gauge.reading());
        }
    });
}

pub fn report(what: &str, done: u64, total: u64) {
    update(|reading| *reading = Some(Reading { what: what.into(), done, total }));
}

/// Adds rows to the stage that was reported last.
#[derive(Default)]
pub struct RowCounter(u64);

impl RowCounter {
    #[inline]
    pub fn count(&mut self) {
        self.0 += 1;
        if self.0 == ROWS_PER_REPORT {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let rows = std::mem::take(&mut self.0);
        update(|reading| reading.iter_mut().for_each(|reading| reading.done += rows));
    }
}

impl Drop for RowCounter {
    fn drop(&mut self) {
        self.flush();
    }
}
