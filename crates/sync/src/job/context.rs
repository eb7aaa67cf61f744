//! What the stages of a round share.

use std::sync::atomic::{AtomicBool, Ordering};

use syncline_base::codes;
use syncline_base::error::{Kind, Result};

use super::rate::Rate;
use crate::endpoint::{Endpoint, Plan};
use crate::event::{Event, Events};
use crate::give_way::{OnWait, interrupted};
use crate::memory::SyncMemory;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::keep::{StateStore, as_text};
use crate::record::position::SyncPosition;
use crate::record::sources::Sources;

/// The state that all table writers of a run share.
pub(crate) struct WriteContext<'a> {
    /// What the user asked for.
    pub options: &'a SyncOptions,
    /// Set by the caller to stop the run.
    pub stop: &'a AtomicBool,
    /// Where events go.
    pub events: &'a mut Events<'a>,
    /// Where the position is kept.
    pub keep: StateStore,
    pub(crate) sources: Sources,
    pub(crate) rate: Rate,
    pub(crate) memory: SyncMemory,
    pub(crate) on_wait: OnWait<'a>,
}

impl<'a> WriteContext<'a> {
    /// Nothing written yet.
    pub fn new(
        options: &'a SyncOptions,
        stop: &'a AtomicBool,
        events: &'a mut Events<'a>,
        keep: StateStore,
    ) -> WriteContext<'a> {
        let sources = Sources::default();
        let rate = Rate::new(options.limit_rate);
        WriteContext {
            options,
            stop,
            events,
            keep,
            sources,
            rate,
            memory: SyncMemory::default(),
            on_wait: &|_, _| {},
        }
    }

    /// Keeps a table's position, in a transaction of its own.
    pub(crate) fn save_position(
        &mut self,
        b: &mut dyn Endpoint,
        pair: &Pair,
        at: &SyncPosition,
    ) -> Result<()> {
        self.save_positions(b, std::iter::once((pair, at.clone())))
    }

    /// Saves the positions of several tables in one transaction.
    pub(crate) fn save_positions<'p>(
        &mut self,
        b: &mut dyn Endpoint,
        positions: impl Iterator<Item = (&'p Pair, SyncPosition)>,
    ) -> Result<()> {
        let mut entries = Vec::new();
        let mut any_plan = None;
        for (pair, position) in positions {
            entries.push(self.position(pair, &position)?);
            any_plan = Some(pair.plan_b());
        }
        any_plan.map_or(Ok(()), |plan| self.keep.write(b, plan, &entries))
    }

    pub(crate) fn position(
        &self,
        pair: &Pair,
        at: &SyncPosition,
    ) -> Result<(String, Option<String>)> {
        Ok((self.keep.position_name(pair), Some(as_text(at)?)))
    }

    /// Saves entries that only guard later rounds. A sync without version columns and held rows needs no other state, so
    /// its user may lack the privilege. A note then tells the user what that `risks`.
    pub(crate) fn save_if_allowed(
        &mut self,
        b: &mut dyn Endpoint,
        entries: &[(String, Option<String>)],
        risks: &str,
    ) -> Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        match self.keep.write(b, &Plan::without_table(), entries) {
            Err(error)
                if error.kind() == Kind::Forbidden || error.code() == codes::ENDPOINT_READ_ONLY =>
            {
                (self.events)(Event::Note(&format!("{risks}: {}", error.message())));
                Ok(())
            }
            written => written,
        }
    }

    pub(crate) fn check_stop(&self) -> Result<()> {
        match self.stop.load(Ordering::Relaxed) {
            false => Ok(()),
            true => Err(interrupted()),
        }
    }
}
