//! Takes the leases of all locations or of none, and waits while another `run` has one.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use syncline_base::background::StopSignal;
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::holder::{Announcement, Lease, LeaseRecord, LeaseState};
use super::note::{LeaseNote, is_mark, lifetime, random, short_pause};
use crate::archive::Archive;
use crate::incomplete::ensure_running;
use crate::objects::Listed;
use crate::scratch_failed;

/// A store that lists objects but takes none is full, and must not prevent a recovery.
const MAX_FAILED_ANNOUNCEMENTS: u32 = 3;
const SILENCE: Duration = Duration::from_secs(4);
const LOG_EVERY: Duration = Duration::from_secs(30);

pub struct LeaseRequest {
    pub archive: Archive,
    /// A file in the data directory, which the caller has locked against other runs.
    pub record: PathBuf,
    /// Whether answers depend on the lease. A store that gives none is then an error.
    pub is_required: bool,
}

/// Another lease, since it last changed.
struct Sighting {
    state: (LeaseNote, Timestamp),
    /// When the first listing with this state had been answered.
    since: Instant,
}

struct Waiter<'r> {
    request: &'r LeaseRequest,
    own_last: Option<LeaseRecord>,
    sightings: HashMap<String, Sighting>,
    /// After an outage, a holder needs time to renew, whatever the store's dates say.
    has_failed: bool,
    /// The objects of the last listing, without this waiter's lease.
    others: Option<Vec<Listed>>,
    /// A lease that was live then.
    rival: Option<LeaseNote>,
    /// Whether the location had a backup while a rival was live. Only a required lease looks for that.
    has_seen_backup: bool,
    failed_announcements: u32,
}

impl Waiter<'_> {
    fn new(request: &LeaseRequest) -> Waiter<'_> {
        Waiter {
            request,
            own_last: LeaseRecord::load(&request.record),
            sightings: HashMap::new(),
            has_failed: false,
            others: None,
            rival: None,
            has_seen_backup: false,
            failed_announcements: 0,
        }
    }

    /// Lists the leases, and updates `rival`. `own` is the name of this waiter's announcement.
    fn look(&mut self, own: Option<&str>) -> Result<()> {
        let rival = self.find_rival(own).inspect_err(|_| {
            self.has_failed = true;
            self.sightings.clear();
        })?;
        self.rival = rival;
        Ok(())
    }

    fn find_rival(&mut self, own: Option<&str>) -> Result<Option<LeaseNote>> {
        let archive = &self.request.archive;
        let asked_at = Instant::now();
        let mut listed = archive.list_leases()?;
        let own_date = listed.iter().find(|it| Some(&*it.name) == own).map(|it| it.modified);
        listed.retain(|it| Some(&*it.name) != own);
        let mut rival = None;
        for object in listed.iter().filter(|it| !is_mark(&it.name)) {
            let is_outdated = !self.has_failed
                && own_date.is_some_and(|now| now.since(object.modified) > lifetime());
            if !is_outdated
                && let Some(note) = archive.read_lease(&object.name)?
                && self.is_live(&object.name, (note.clone(), object.modified), asked_at)
            {
                rival = Some(note);
            }
        }
        self.others = Some(listed);
        if rival.is_some() && self.request.is_required && !self.has_seen_backup {
            self.has_seen_backup = archive.database().is_ok_and(|it| it.is_some());
        }
        // A lease that has vanished with its backup has not ended. The location may be a share that is not mounted.
        if rival.is_none() && self.has_seen_backup && archive.database()?.is_none() {
            let message = format!("the backup in {} is gone", archive.place);
            return Err(Error::unavailable(codes::BACKUP_UNAVAILABLE, message));
        }
        Ok(rival)
    }

    fn is_live(&mut self, name: &str, state: (LeaseNote, Timestamp), asked_at: Instant) -> bool {
        let is_own = self.own_last.as_ref().is_some_and(|own| own.describes(name, &state.0));
        if state.0.is_released || is_own {
            return false;
        }
        match self.sightings.get(name).filter(|known| known.state == state) {
            Some(known) => asked_at.saturating_duration_since(known.since) < lifetime(),
            None => {
                self.sightings.insert(name.into(), Sighting { state, since: Instant::now() });
                true
            }
        }
    }

    /// Announces a lease, and lists. The state is None if this has to be tried again.
    fn announce(&mut self, waits: bool) -> (Announcement, Option<LeaseState>) {
        let mut own = Announcement::new(self.request);
        own.record();
        let mut stored = own.store();
        if self.request.is_required && matches!(stored, Ok(true)) {
            stored = own.store_again();
        }
        if stored.is_err() {
            self.has_failed = true;
            self.sightings.clear();
            self.failed_announcements += 1;
        }
        // A store that hangs must not delay an application that can start without it.
        let is_silent = stored.is_err() && own.sent_at.elapsed() >= SILENCE;
        if is_silent && self.rival.is_none() {
            return (own, Some(LeaseState::Unreachable));
        }
        let listed = self.look(Some(&own.name));
        let state = match (stored, listed) {
            _ if waits && self.rival.is_some() => None,
            (Ok(true), Ok(())) => Some(LeaseState::Held),
            (Ok(false), Ok(())) => Some(LeaseState::Refused),
            (Err(_), Err(_)) => Some(LeaseState::Unreachable),
            (Ok(_), Err(_)) => {
                self.failed_announcements += 1;
                (self.failed_announcements >= MAX_FAILED_ANNOUNCEMENTS)
                    .then_some(LeaseState::Unreachable)
            }
            (Err(_), Ok(())) if self.failed_announcements < MAX_FAILED_ANNOUNCEMENTS => None,
            (Err(_), Ok(())) if self.request.is_required => Some(LeaseState::Unreachable),
            (Err(_), Ok(())) => Some(LeaseState::Refused),
        };
        (own, state)
    }
}

/// Returns a lease for each request. Without a `deadline`, it takes them at once. Blocks on the locations.
pub fn acquire(
    requests: &[LeaseRequest],
    deadline: Option<Instant>,
    stop: &StopSignal,
) -> Result<Vec<Lease>> {
    let mut waiters: Vec<Waiter<'_>> = requests.iter().map(Waiter::new).collect();

    let mut logged_at: Option<Instant> = None;
    loop {
        let announced: Vec<_> =
            waiters.iter_mut().map(|it| it.announce(deadline.is_some())).collect();
        let is_refused = |(request, (_, state)): &(&LeaseRequest, &(_, _))| {
            request.is_required && *state == Some(LeaseState::Refused)
        };
        if let Some((request, _)) = requests.iter().zip(&announced).find(is_refused) {
            announced.into_iter().for_each(|(own, _)| own.withdraw());
            return Err(no_lease(&request.archive));
        }
        if !stop.is_set() && announced.iter().all(|(_, state)| state.is_some()) {
            for (request, _) in
                requests.iter().zip(&announced).filter(|(_, it)| it.1 == Some(LeaseState::Refused))
            {
                tracing::warn!(
                    "{} takes no lease, so another `run` may not wait for this one",
                    request.archive.place
                );
            }
            let hold = |((own, state), waiter): ((_, Option<_>), &Waiter<'_>)| {
                let state = state.expect("all have a state");
                Lease::hold(own, state, waiter.others.as_deref(), waiter.own_last.as_ref())
            };
            return announced
                .into_iter()
                .zip(&waiters)
                .map(hold)
                .collect::<std::io::Result<_>>()
                .map_err(scratch_failed);
        }
        announced.into_iter().for_each(|(own, _)| own.withdraw());
        while let Some(deadline) = deadline
            && let Some(waiter) = waiters.iter_mut().find(|it| it.rival.is_some())
        {
            ensure_running(stop)?;
            let rival = waiter.rival.as_ref().expect("it was found for its rival");
            let what = format!("{} uses {}", rival.describe_run(), waiter.request.archive.place);
            if Instant::now() >= deadline {
                return Err(gave_up(&what));
            }
            if logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
                logged_at = Some(Instant::now());
                tracing::info!("{what}; waiting for it to end");
            }
            stop.sleep(short_pause());
            if let Err(error) = waiter.look(None) {
                tracing::debug!(%error, "the leases cannot be listed");
            }
        }
        stop.sleep(short_pause().mul_f64(random() as f64 / u64::MAX as f64));
        ensure_running(stop)?;
    }
}

fn no_lease(archive: &Archive) -> Error {
    let message = format!(
        "{} refuses to store or to overwrite a lease, which a published port needs",
        archive.place
    );
    Error::invalid(codes::BACKUP_PLACE_INVALID, message)
        .hint("allow objects below leases/ to be overwritten, or choose another location")
}

fn gave_up(what: &str) -> Error {
    Error::diverged(codes::BACKUP_IN_USE, format!("{what}, and has not ended within the time of --wait")).hint(
        "the command was not started. Make your platform stop the old container without waiting for the new one's \
         health, as with the strategy Recreate. For a test copy, use backup.restore_from. --wait 0 takes over at once",
    )
}
