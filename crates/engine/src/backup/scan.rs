//! Reads the configured backup's objects now and then, so that damage is a finding before a restore needs them.
//!
//! A folder is read as often as rows are recounted. Downloads cost money, and a node may have thousands of tenants, so
//! those and buckets are read four times in `keep_for`. A scan takes at most a hundredth of the time.

use std::time::{Duration, Instant, SystemTime};

use syncline_backup::Place;
use syncline_base::background::{Background, StopSignal};
use syncline_base::error::Result;
use syncline_base::net::Address;
use syncline_base::pacing::Pace;
use syncline_protocol::heal::schedule::check_pause;

use crate::options::{BackupOptions, DatabaseOptions};
use crate::state::backup_view::ScanRecord;
use crate::state::{Shared, lock};

const SCANS_PER_PERIOD: u32 = 4;
/// A damaged object is read again this often, and a scan that has failed is repeated.
const RETRY_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Scanner {
    running: Option<Background<Result<ScanRecord>>>,
    /// When this process last ended a scan.
    tried: Option<Instant>,
}

impl Drop for Scanner {
    fn drop(&mut self) {
        // It may be waiting for the store.
        drop(self.running.take().map(Background::detach));
    }
}

impl Scanner {
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Call it regularly while the backup works. Returns true once a damaged object is gone, whose rows must then be
    /// stored again. Blocks on storage.
    pub fn step(&mut self, shared: &Shared) -> bool {
        let options = &shared.options;
        let backup = options.backup.as_ref().expect("only a configured backup is scanned");
        let Some(last) = lock(&shared.backup).last_scan.clone() else {
            // A new backup gets its first scan after a whole interval.
            let location = Address::new(&backup.to).recorded();
            let ended = SystemTime::now();
            remember(shared, ScanRecord { location, ended, took: Duration::ZERO, damaged: None });
            return false;
        };

        if let Some(mut finished) = self.running.take_if(|thread| thread.is_finished()) {
            self.tried = Some(Instant::now());
            match finished.join() {
                Some(Ok(record)) => {
                    let is_gone = last.damaged.is_some() && record.damaged != last.damaged;
                    remember(shared, record);
                    return is_gone;
                }
                Some(Err(error)) => {
                    tracing::warn!(database = %options.name, %error, "could not check the backup's objects");
                }
                None => {}
            }
        } else if self.running.is_none() && self.is_due(&last, interval(options, backup)) {
            let options = options.clone();
            let work = move |stop| Pace::Yielding.run(|| scan(&options, last, &stop));
            self.running = Background::spawn("syncline-scan", work).ok();
        }
        false
    }

    fn is_due(&self, last: &ScanRecord, every: Duration) -> bool {
        let retry = RETRY_EVERY.min(every);
        if last.damaged.is_some() {
            return self.tried.is_none_or(|at| at.elapsed() >= check_pause(retry, last.took));
        }
        // A time in the future shows that the clock was wrong.
        let age = last.ended.elapsed().unwrap_or(Duration::MAX);
        age >= check_pause(every, last.took) && self.tried.is_none_or(|at| at.elapsed() >= retry)
    }
}

fn interval(options: &DatabaseOptions, backup: &BackupOptions) -> Duration {
    let is_folder = matches!(Place::parse(&backup.to), Ok(Place::Folder(_)));
    if is_folder && options.placed_id.is_none() {
        return options.full_every;
    }
    options.full_every.max(backup.keep_for / SCANS_PER_PERIOD)
}

fn scan(options: &DatabaseOptions, last: ScanRecord, stop: &StopSignal) -> Result<ScanRecord> {
    let began = Instant::now();
    // The backup's own archive may answer from a cache.
    let archive = options.own_archive()?.expect("it has a location");
    let mut damaged = match &last.damaged {
        Some(known) => archive.check_object(&known.name)?,
        None => None,
    };
    if damaged.is_none() {
        damaged = archive.find_damaged_object(stop)?;
        if let Some(damaged) = &damaged {
            tracing::error!(database = %options.name, "{}", damaged.problem);
        }
    }
    Ok(ScanRecord { ended: SystemTime::now(), took: began.elapsed(), damaged, ..last })
}

fn remember(shared: &Shared, record: ScanRecord) {
    // Its loss costs only one interval.
    ScanRecord::file(&shared.options).save_unsynced(&record);
    lock(&shared.backup).last_scan = Some(record);
}
