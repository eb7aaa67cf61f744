//! Decides which source may write a site's rows. Nothing is stored in A, so the decision uses what a sync can observe.
//!
//! A source has an *ID*, which survives restarts and restores: its address and machine. It also has an *instance*,
//! which no two running copies share, and which changes with a reboot or a restore and then never comes back.
//!
//! | the claimant has | it is | so it is |
//! | --- | --- | --- |
//! | the owner's instance | the same database | granted |
//! | another ID | a clone, or the site after a move | refused until an operator releases the site |
//! | the same ID and a new instance | a clone of the whole machine, or the site after a reboot or restore | granted once the owner's leases have ended |
//! | the instance of an earlier owner | the original, which a clone replaced between two runs | granted, and compares all rows |
//!
//! An owner that claims again after another instance appeared proves that the other instance is a clone. That clone
//! stays refused even while the owner is offline.
//!
//! # What is left out
//!
//! A clone that includes the machine's memory has the owner's instance. Claims are checked before each round, not with
//! each batch, so a source that loses its site finishes its round. Its report then makes the owner compare all rows.

use serde::{Deserialize, Serialize};

use super::text::bounded;

/// The limit of each list in [`Ownership`]. The oldest entry gives way.
const MAX_ENTRIES: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceIdentity {
    /// For display.
    pub name: String,
    pub(crate) id: String,
    pub instance: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Claim {
    pub(crate) source: SourceIdentity,
    /// Identifies the running sync.
    pub(crate) process: String,
    /// Identifies the tables, rows and columns that the sync selects.
    pub(crate) selection_hash: u32,
    pub(crate) lease_seconds: u64,
    /// Holders of leases that ran on the claimant's machine, and are known to have exited.
    pub(crate) exited: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Granted {
        /// Another source may have written the site's rows, so saved positions prove nothing.
        compare_all: bool,
    },
    /// These processes of the owner may still be running.
    Wait {
        processes: Vec<String>,
    },
    Refused {
        owner: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ProcessLease {
    process: String,
    until: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondSource {
    pub source: SourceIdentity,
    pub seen_at: u64,
    /// The owner has claimed the site since this source appeared.
    is_clone: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ownership {
    pub owner: Option<SourceIdentity>,
    /// The owner's syncs. An expired lease stays, so that its process is recognized after an outage.
    leases: Vec<ProcessLease>,
    /// Instances that owned the site before, oldest first.
    predecessors: Vec<String>,
    /// Sources that were turned away, oldest first.
    pub refused: Vec<SecondSource>,
    /// Another source may have written the site's rows, so each sync must compare its rows once.
    compare_all: bool,
    /// The selections that have been compared since then.
    compared: Vec<u32>,
}

impl Ownership {
    pub(crate) fn claim(&mut self, claim: &Claim, now: u64) -> Verdict {
        let source = SourceIdentity {
            name: bounded(&claim.source.name),
            id: bounded(&claim.source.id),
            instance: bounded(&claim.source.instance),
        };
        self.leases.retain(|lease| !claim.exited.contains(&lease.process));
        if let Some(owner) = self.owner.clone() {
            if owner.instance == source.instance || self.has_lease(&claim.process) {
                self.confirm_clones();
            } else if let Err(verdict) = self.replace(owner, &source, now) {
                self.refuse(source, now);
                return verdict;
            }
        }
        self.refused.retain(|second| second.source.instance != source.instance);
        self.owner = Some(source);
        self.renew(&claim.process, claim.lease_seconds, now);
        let has_compared = self.compared.contains(&claim.selection_hash);
        Verdict::Granted { compare_all: self.compare_all && !has_compared }
    }

    pub(crate) fn require_comparison(&mut self) {
        self.compare_all = true;
        self.compared.clear();
    }

    pub(crate) fn record_comparison(&mut self, selection_hash: u32) {
        push_bounded(&mut self.compared, selection_hash);
    }

    /// Takes the site from `owner`, if `source` may have it.
    fn replace(
        &mut self,
        owner: SourceIdentity,
        source: &SourceIdentity,
        now: u64,
    ) -> Result<(), Verdict> {
        if let Some(at) = self.predecessors.iter().position(|it| *it == source.instance) {
            // The original never stopped, so the owners that came after it were clones.
            self.predecessors.truncate(at);
            self.refuse(owner, now);
            self.confirm_clones();
            self.require_comparison();
        } else if source.id != owner.id || self.is_clone(source) {
            return Err(Verdict::Refused { owner: owner.name });
        } else {
            let live = self.leases.iter().filter(|lease| lease.until > now);
            let processes: Vec<_> = live.map(|lease| lease.process.clone()).collect();
            if !processes.is_empty() {
                return Err(Verdict::Wait { processes });
            }
            push_bounded(&mut self.predecessors, owner.instance);
        }
        self.leases.clear();
        Ok(())
    }

    fn refuse(&mut self, source: SourceIdentity, now: u64) {
        let is_clone = self.is_clone(&source);
        self.refused.retain(|second| second.source != source);
        push_bounded(&mut self.refused, SecondSource { source, seen_at: now, is_clone });
    }

    fn is_clone(&self, source: &SourceIdentity) -> bool {
        self.refused.iter().any(|second| second.is_clone && second.source == *source)
    }

    fn confirm_clones(&mut self) {
        for second in &mut self.refused {
            second.is_clone = true;
        }
    }

    pub(crate) fn has_lease(&self, process: &str) -> bool {
        self.leases.iter().any(|lease| lease.process == process)
    }

    /// Whether a sync of the owner may be running.
    pub(crate) fn is_leased(&self, now: u64) -> bool {
        self.leases.iter().any(|lease| lease.until > now)
    }

    /// Zero seconds end the lease.
    pub(crate) fn renew(&mut self, process: &str, seconds: u64, now: u64) {
        self.leases.retain(|lease| lease.process != process);
        if seconds > 0 {
            let until = now.saturating_add(seconds);
            push_bounded(&mut self.leases, ProcessLease { process: bounded(process), until });
        }
    }

    pub(crate) fn release(&mut self) {
        *self = Ownership { compare_all: true, ..Ownership::default() };
    }
}

pub(super) fn push_bounded<T>(list: &mut Vec<T>, entry: T) {
    if list.len() >= MAX_ENTRIES {
        list.remove(0);
    }
    list.push(entry);
}
