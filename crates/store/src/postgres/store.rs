//! The `Store` and `Source` traits over PostgreSQL.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_base::change::{
    Chain, Commit, DatabaseDigest, Epoch, Holder, Lineage, Object, Position, Standing, Tag,
    Timestamp, Version,
};
use syncline_base::codes;
use syncline_base::error::Result;

use super::connect::StoreSession;
use super::lease::{self, LeaseKeeper};
use super::parameter::{int, text};
use super::refusals::PostgresRefusals;
use super::{
    Listener, PostgresPlace, PostgresSource, PostgresStore, adopt, log, release, requests,
    side_effects, source, state, survey,
};
use crate::adoption::{Adoption, Traces};
use crate::answers::StoredResponse;
use crate::history::{self, fenced};
use crate::sqlite::NextPart;
use crate::trim::{Trim, Trimmed};
use crate::{
    BackgroundRecount, News, Parts, Refusals, ServerPlace, ServerStore, SnapshotItem, Source, Store,
};

impl Source for PostgresStore {
    fn recorded_schema(&mut self) -> Result<Option<Vec<Object>>> {
        state::objects(self.session()?).map(Some)
    }

    fn standing(&mut self) -> Result<Standing> {
        state::standing(self.session()?)
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        state::digests(self.session()?)
    }

    fn after(&mut self, version: Version, bytes: usize) -> Result<Vec<Commit>> {
        log::after(self.session()?, version, bytes)
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        log::part(self.session()?, version, index)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        source::chain_at(self.session()?, version)
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        log::oldest(self.session()?)
    }

    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        source::snapshot(&self.place, &mut |item| {
            self.pulse.beat();
            each(item)
        })
    }

    fn answers(
        &mut self,
        end: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        requests::each(&self.place, end, each)
    }
}

impl Store for PostgresStore {
    fn position(&self) -> Position {
        self.position
    }

    fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    fn confirm(&mut self) -> Result<()> {
        let standing = state::standing(self.session()?)?;
        match standing.position == self.position && standing.tag == self.tag {
            true => Ok(()),
            false => Err(fenced()),
        }
    }

    fn recount(&mut self) -> Result<DatabaseDigest> {
        self.recount_in_snapshot().map(|(_, _, counted)| counted)
    }

    fn set_verified(&mut self, version: Version) -> Result<()> {
        self.interrupt_recount();
        self.behind_fence([state::verified(version)])
    }

    fn apply(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position> {
        self.apply_commits(lineage, commits, parts)
    }

    fn append(
        &mut self,
        lineage: &Lineage,
        commits: &[Commit],
        parts: Parts<'_>,
    ) -> Result<Position> {
        self.try_apply(lineage, commits, parts, None)
    }

    fn rewind(&mut self, to: Version, reason: &str, now: Timestamp) -> Result<Position> {
        self.rewind_to(to, reason, now)
    }

    /// Waits for any old transaction that locks the position row, so that its outcome is known. Terminates it if it
    /// does not end.
    fn take_epoch_above(&mut self, floor: Epoch, tag: Tag, holder: &Holder) -> Result<Position> {
        let keeper = LeaseKeeper::start(&self.place, &self.pulse, tag, holder.lease)?;
        match self.take_epoch_once(floor, tag, holder) {
            Err(error) if error.code() == codes::BACKING_LOCKED => {
                lease::end_transactions(self.session()?, None)?;
                self.take_epoch_once(floor, tag, holder)?;
            }
            taken => taken?,
        }
        self.lease_keeper = Some(keeper);
        self.load()?;
        Ok(self.position)
    }

    fn renew(&mut self, lease: Timestamp) -> Result<()> {
        let renew = ("UPDATE _syncline_position SET lease = $1", vec![int(lease.0)]);
        self.behind_fence([renew, (lease::DELETE_EXTENSION, Vec::new())])?;
        if let Some(keeper) = &self.lease_keeper {
            keeper.renewed(lease);
        }
        Ok(())
    }

    fn release(&mut self) -> Result<()> {
        self.lease_keeper = None;
        let sql = "UPDATE _syncline_position SET node = NULL, lease = 0";
        self.behind_fence([(sql, Vec::new())])
    }

    fn trim(&mut self, older_than: Timestamp, size: u64, keep_after: Version) -> Result<Trimmed> {
        let session = self.session()?;
        let mut trim = Trim::new(older_than, keep_after, state::log_bytes(session)?, size);
        log::look_through(session, &mut trim)?;
        if let Some(to) = trim.to {
            self.behind_fence(log::delete_to(to))?;
        }
        Ok(Trimmed { oldest: log::oldest(self.session()?)?, more: trim.more })
    }
}

impl ServerStore for PostgresStore {
    fn refusals(&self) -> Arc<dyn Refusals> {
        Arc::new(PostgresRefusals { missing_defaults: self.missing_defaults.clone() })
    }

    fn is_cut_off(&self) -> bool {
        self.session.as_ref().is_some_and(StoreSession::is_lost)
    }

    fn recount_in_snapshot(&mut self) -> Result<(Standing, DatabaseDigest, DatabaseDigest)> {
        source::recount(&self.place, &|| {
            self.pulse.beat();
            true
        })
    }

    fn background_recount(&mut self) -> Option<BackgroundRecount> {
        self.recount_interrupted = Arc::default();
        let (place, interrupted) = (self.place.clone(), self.recount_interrupted.clone());
        Some(Box::new(move |is_wanted: &dyn Fn() -> bool| {
            let goes_on = || is_wanted() && !interrupted.load(Ordering::Acquire);
            let counted = source::recount(&place, &goes_on);
            // A snapshot shows a table that was emptied or created again after it as empty, so even a result is void.
            goes_on().then_some(counted).transpose()
        }))
    }

    fn replace(&mut self, source: &mut dyn Source) -> Result<Position> {
        self.interrupt_recount();
        self.replace_by(source)
    }

    fn restate(
        &mut self,
        lineage: &Lineage,
        commit: &Commit,
        parts: Parts<'_>,
    ) -> Result<Position> {
        self.interrupt_recount();
        self.restate_by(lineage, commit, parts)
    }
}

impl ServerPlace for PostgresPlace {
    fn open(&self, limit: Duration) -> Result<Box<dyn ServerStore>> {
        Ok(Box::new(PostgresStore::open(self.clone().within(limit))?))
    }

    fn source(&self) -> Result<Box<dyn Source>> {
        Ok(Box::new(PostgresSource::open(self.clone())?))
    }

    fn listen(&self) -> Result<Box<dyn News>> {
        Ok(Box::new(Listener::open(self)?))
    }

    fn survey(&self, exclude: &[String]) -> Result<Adoption> {
        survey::survey(self, exclude)
    }

    fn adopt(&self, plan: &Adoption) -> Result<Position> {
        adopt::adopt(self, plan)
    }

    fn traces(&self) -> Result<Traces> {
        release::traces(self)
    }

    fn release(&self, now: Timestamp, accept_loss: bool) -> Result<Traces> {
        release::release(self, now, accept_loss)
    }

    fn ensure_no_side_effects(&self, parts: NextPart<'_>) -> Result<()> {
        side_effects::ensure_none(self, parts)
    }
}

impl News for Listener {
    fn wait(&mut self, limit: Duration) -> Result<bool> {
        Listener::wait(self, limit)
    }
}

impl PostgresStore {
    /// Runs statements of ours in a transaction behind the fence.
    fn behind_fence(
        &mut self,
        requests: impl IntoIterator<Item = state::BoundStatement>,
    ) -> Result<()> {
        let (stays, lineage) = ((self.position, self.tag), self.lineage.clone());
        self.in_transaction(stays, None, lineage, |store, work| store.requests(work, requests))
            .map(|_| ())
    }

    fn take_epoch_once(&mut self, floor: Epoch, tag: Tag, holder: &Holder) -> Result<()> {
        self.inside(|store| {
            store.session()?.begin("")?;
            store.take_epoch_inside(floor, tag, holder)?;
            store.session()?.commit()
        })
    }

    fn take_epoch_inside(&mut self, floor: Epoch, tag: Tag, holder: &Holder) -> Result<()> {
        let session = self.session()?;
        session.batch("SELECT 1 FROM _syncline_position FOR UPDATE")?;
        let row = state::standing(session)?;
        let entry = history::next_epoch(&row.position, &row.lineage, floor, tag);
        let mut lineage = row.lineage.clone();
        lineage.begin(entry);
        for (sql, parameters) in state::write_lineage(&row.lineage, &lineage) {
            session.execute(sql, parameters)?;
        }
        session.batch(lease::DELETE_EXTENSION)?;
        let sql = "UPDATE _syncline_position SET epoch = $1, tag = $2, \
                   node = $3, directory = $4, pid = $5, advertise = $6, lease = $7";
        let mut parameters = vec![int(entry.epoch.0), int(tag.0), text(&holder.node)];
        parameters.extend([text(&holder.directory), int(holder.pid.into())]);
        parameters.extend([text(&holder.advertise), int(holder.lease.0)]);
        session.execute(sql, parameters).map(|_| ())
    }
}
