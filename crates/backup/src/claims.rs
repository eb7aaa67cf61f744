//! A writer's requests under the rules of [`standing`](super::standing): it announces its epoch, lists, and claims.

use syncline_base::change::Lineage;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};

use super::catalog::Catalog;
use super::history::Listing;
use super::maintenance::BackupJob;
use super::name::{BranchId, DatabaseId, NoteKind, NoteName};
use super::notes::Begun;
use super::origin::{LogSlice, ReadRequest};
use super::standing::{
    Branch, LeftOut, Notes, Verdict, claims_due, contests_due, displaced_by, is_promoted_after,
    verdict,
};
use super::survey::{notes_of, read_branches, read_lineage};

/// What a writer knows of its own branch and of the others.
pub(super) struct Claimant {
    pub database: DatabaseId,
    /// The leader's history, as far as it was acknowledged at the last read.
    pub own: Branch,
    pub verdict: Verdict,
    /// The commits of replaced runs that this history lacks.
    pub displaced: Vec<LeftOut>,
    /// Saves reading a segment of each rival at every listing.
    known_lineages: Vec<Lineage>,
    /// Whether another `run` has taken the lease, or a `run --wait 0` has continued this branch.
    is_taken_over: bool,
}

impl Claimant {
    /// Does all that must precede the first segment of the leader's epoch. Returns a listing that has the announcement.
    pub fn enter(job: &BackupJob) -> Result<(Claimant, Listing)> {
        let (mut listing, mut leader) = list_and_read(job)?;
        ensure_key_fits(job, &listing)?;
        let id = branch_of(&leader).id;
        if !notes_of(&listing).begun.contains(&id) {
            let lease = job.lease.as_ref().map(|it| it.name.clone());
            let begun = Begun::new(job.origin.leader()?, job.keep_for, lease);
            job.archive.put_begun(leader.database, id, &begun)?;
            (listing, leader) = list_and_read(job)?;
        }
        let own = branch_of(&leader);
        if own.id != id {
            return Err(epoch_changed());
        }
        if !notes_of(&listing).begun.contains(&id) {
            let message = format!("{} does not list a note that it has stored", job.archive.place);
            return Err(Error::unavailable(codes::BACKUP_UNAVAILABLE, message)
                .hint("check that nothing else deletes objects there"));
        }
        let mut claimant = Claimant {
            database: leader.database,
            own,
            verdict: Verdict::Alone,
            displaced: Vec::new(),
            known_lineages: vec![leader.lineage],
            is_taken_over: false,
        };
        claimant.claim(job, &listing)?;
        Ok((claimant, listing))
    }

    /// Reads the notes, and renews the verdict. Returns false if the announcement is gone: so may any other object be.
    pub fn review(&mut self, job: &BackupJob) -> Result<bool> {
        let notes = Notes::of(job.archive.list_notes(self.database)?);
        if !notes.begun.contains(&self.own.id) {
            return Ok(false);
        }
        if !self.is_settled() || !notes.is_undisputed(self.own.id) {
            self.claim(job, &job.archive.contents()?.listing)?;
        }
        Ok(true)
    }

    /// Whether an operator's `backup keep` could change nothing for this writer.
    pub fn is_settled(&self) -> bool {
        self.verdict == Verdict::Alone && self.displaced.is_empty()
    }

    fn claim(&mut self, job: &BackupJob, listing: &Listing) -> Result<()> {
        let stored = read_branches(&job.archive, listing, &self.known_lineages)?;
        let mut notes = notes_of(listing);
        if !notes.replaced.contains(&self.own.id) && self.yields_to_successor(job, &stored)? {
            job.archive.put_note(self.note(self.own.id, NoteKind::Replaced))?;
            notes.replaced.insert(self.own.id);
        }
        self.is_taken_over |= notes.replaced.contains(&self.own.id);
        let is_stored = stored.iter().any(|branch| branch.id == self.own.id);
        let failover_may_lose = !is_stored && job.origin.leader()?.may_lose_commits;
        let due = claims_due(&self.own, &stored, &notes, failover_may_lose);
        if !due.is_empty() && self.still_leads(job)? {
            for branch in due {
                job.archive.put_note(self.note(branch, NoteKind::Claimed))?;
                notes.claimed.insert(branch);
            }
        } else if !due.is_empty() && !is_stored {
            // Without those claims, a first segment could displace another branch.
            return Err(epoch_changed());
        }
        let due = contests_due(&self.own, &stored, &notes);
        // The first recovery comes last. The others have continued that one.
        if let Some(first) = due.last()
            && job.origin.leader()?.yields_to_takeover
        {
            self.is_taken_over |= self.begun(job, *first)?.takes_over;
        }
        if !due.is_empty() && self.contests_recoveries(job)? {
            for branch in due {
                job.archive.put_note(self.note(branch, NoteKind::Contested))?;
                notes.contested.insert(branch);
            }
        }
        self.verdict = verdict(&self.own, &stored, &notes);
        self.displaced = displaced_by(&self.own, &stored, &notes);
        let rivals = stored.iter().filter(|branch| !self.own.contains(branch));
        self.known_lineages =
            rivals.chain(stored.last()).chain([&self.own]).map(Branch::lineage).collect();
        Ok(())
    }

    fn note(&self, branch: BranchId, kind: NoteKind) -> NoteName {
        NoteName { database: self.database, branch, kind }
    }

    /// A note that is missing or damaged says nothing.
    fn begun(&self, job: &BackupJob, branch: BranchId) -> Result<Begun> {
        match job.archive.read_begun(&self.note(branch, NoteKind::Begun)) {
            Err(error) if error.kind() == Kind::Corrupt => Ok(Begun::default()),
            read => read,
        }
    }

    /// A successor cannot mark an epoch that it has not seen, so the replaced writer does. But a rival that is no `run`
    /// must not win by that.
    fn yields_to_successor(&self, job: &BackupJob, stored: &[Branch]) -> Result<bool> {
        if job.lease.as_ref().is_none_or(|it| it.successor().is_none()) {
            return Ok(false);
        }
        for rival in stored.iter().filter(|it| it.stands() && !self.own.contains(it)) {
            if self.begun(job, rival.id)?.lease.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Which commits of replaced runs this history lacks, and the next step.
    pub fn displaced_commits(&self, job: &BackupJob) -> Option<(String, String)> {
        let describe =
            |it: &LeftOut| format!("versions {} to {} of branch {}", it.first, it.last, it.branch);
        let all: Vec<String> = self.displaced.iter().map(describe).collect();
        let what = format!(
            "this database lacks commits of a `run` that was replaced; {} keeps {}",
            job.archive.place,
            all.join(", and ")
        );
        let branch = self.displaced.first()?.branch;
        let restore =
            quoting::command("syncline restore LOCATION --branch {} --to FILE", &[&branch]);
        let keep = quoting::command("syncline backup keep LOCATION {}", &[&self.own.id]);
        let first = match self.verdict {
            Verdict::Outrun => "a restart before the first write gets them back; otherwise ",
            _ => "",
        };
        Some((what, format!("{first}`{restore}` shows them; to dismiss them, run `{keep}`")))
    }

    fn contests_recoveries(&self, job: &BackupJob) -> Result<bool> {
        Ok(!self.is_taken_over
            && self.still_leads(job)?
            && !job.origin.leader()?.yields_to_recovery)
    }

    /// A leader that was paused sees its successor as a rival. Its claim would make an ordinary failover a conflict.
    fn still_leads(&self, job: &BackupJob) -> Result<bool> {
        // Over HTTP, the node that answers may be that successor.
        let asked = job.origin.ensure_still_leads();
        match asked.and_then(|()| job.origin.read(&ReadRequest::default())) {
            Ok(leader) => Ok(branch_of(&leader).id == self.own.id),
            Err(error) if error.code() == codes::NOT_WRITER => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Fails unless a default restore gives this writer's history, or its successor's continuation of it.
    pub fn ensure_restored_by_default(&self, job: &BackupJob) -> Result<()> {
        if let Verdict::Continued(other) = self.verdict
            && (is_promoted_after(other, self.own.id) || !self.contests_recoveries(job)?)
        {
            return Ok(());
        }
        self.displacement(job).map_or(Ok(()), Err)
    }

    /// Why a default restore would not give exactly this writer's history.
    pub fn displacement(&self, job: &BackupJob) -> Option<Error> {
        let own = self.own.id;
        let place = &job.archive.place;
        let message = match &self.verdict {
            Verdict::Alone | Verdict::Outrun => return None,
            Verdict::Displaced(other) => {
                let message = format!(
                    "another `syncline run` has taken over {place}, and its branch {other} lacks this database's last commits"
                );
                let restore =
                    quoting::command("syncline restore LOCATION --branch {} --to FILE", &[&own]);
                return Some(Error::diverged(codes::BACKUP_SUPERSEDED, message).hint(format!(
                    "the next start follows that branch; the backup keeps these commits, and `{restore}` shows them"
                )));
            }
            Verdict::Continued(other) => {
                format!(
                    "{place} has branch {other}, which is ahead of this database's branch {own}"
                )
            }
            Verdict::Disputed(others) => {
                let others: Vec<String> = others.iter().map(BranchId::to_string).collect();
                let others = others.join(" and ");
                format!("this database's branch {own} conflicts with {others} in {place}")
            }
            Verdict::Closed => format!("this database's branch {own} is closed in {place}"),
        };
        let warning = match self.verdict {
            Verdict::Closed => "",
            _ => {
                "the backup has commits that this database lacks, and keeping this database's branch \
                 gives them up; to replace the current rows with the other branch's, first run \
                 `syncline restore LOCATION --branch OTHER --into URL`. "
            }
        };
        Some(Error::diverged(codes::BACKUP_SUPERSEDED, message).hint(format!(
            "{warning}`syncline backup list` shows who wrote each branch; stop the node that should not back \
             up there, and choose a branch with `syncline backup keep`",
        )))
    }
}

/// The stored history, if it is an undisputed part of the leader's, from an earlier epoch. Stores nothing.
pub(super) fn undisputed_predecessor(job: &BackupJob) -> Result<Option<Catalog>> {
    let (listing, leader) = list_and_read(job)?;
    ensure_key_fits(job, &listing)?;
    let stored = read_branches(&job.archive, &listing, std::slice::from_ref(&leader.lineage))?;
    let mut standing = stored.iter().filter(|branch| branch.stands());
    let (Some(branch), None) = (standing.next(), standing.next()) else { return Ok(None) };
    let own = branch_of(&leader);
    let lineage = branch.lineage();
    let is_predecessor = branch.id != own.id
        && own.contains(branch)
        && leader.lineage.0.starts_with(&lineage.0)
        && notes_of(&listing).is_undisputed(branch.id);
    Ok(is_predecessor.then(|| Catalog::under(job.archive.clone(), listing, lineage)))
}

fn branch_of(leader: &LogSlice) -> Branch {
    Branch::of_node(&leader.lineage, leader.head.version)
}

pub(super) fn epoch_changed() -> Error {
    Error::retry(codes::EPOCH_CHANGED, "the leader's epoch has ended").hint("try again")
}

/// The leader answers after the listing, so it has every commit that another process has stored for it.
fn list_and_read(job: &BackupJob) -> Result<(Listing, LogSlice)> {
    let place = &job.archive.place;
    let contents = job.archive.contents()?;
    let leader = job.origin.read(&ReadRequest::default())?;
    if contents.database.is_some_and(|id| id != leader.database) {
        let message = format!("{place} holds the backup of another database");
        return Err(Error::invalid(codes::BACKUP_FOREIGN, message).hint(
            "keep the data directory, and choose an empty backup location, one for each writer under the \
             preset `writers`; if you miss rows, `syncline restore LOCATION --to FILE` gets them from the \
             old backup",
        ));
    }
    let mut listing = contents.listing;
    listing.notes.retain(|note| note.name.database == leader.database);

    // Two histories within one epoch would mix in one branch.
    let own = branch_of(&leader);
    if listing.segments.iter().any(|it| it.name.branch() == own.id && it.name.last > own.last) {
        let message = format!(
            "{place} has epoch {}, which is ahead of this database at {}",
            own.id.epoch, leader.head
        );
        return Err(Error::diverged(codes::BACKUP_SUPERSEDED, message)
            .hint("restart the leader, so that its commits form a branch of their own"));
    }
    Ok((listing, leader))
}

/// Reads one segment. A damaged one must not keep newer commits out.
fn ensure_key_fits(job: &BackupJob, listing: &Listing) -> Result<()> {
    let highest = listing.segments.iter().map(|segment| segment.name.branch()).max();
    match highest.map(|id| read_lineage(&job.archive, listing, id)) {
        Some(Err(error)) if error.kind() != Kind::Corrupt => Err(error),
        _ => Ok(()),
    }
}
