//! Random restarts, failovers, drills and clones, against an oracle that compares whole lists of commits.

use std::collections::BTreeMap;

use super::*;
use crate::change::member::{EPOCHS_PER_TERM, epoch_after_recovery};
use crate::change::{Epoch, LineageEntry, Tag};
use crate::support::random::Random;
use crate::support::tier::sized;

#[derive(Clone, Default)]
struct Disk {
    lineage: Lineage,
    /// A random number for each commit.
    commits: Vec<u64>,
}

impl Disk {
    fn branch(&self) -> Branch {
        Branch::of_node(&self.lineage, Version(self.commits.len() as u64))
    }

    fn epoch(&self) -> Epoch {
        self.branch().id.epoch
    }
}

/// Production, a staging system or a clone.
#[derive(Default)]
struct Site {
    disk: Disk,
    /// A default restore must have these commits, or refuse.
    owed: Vec<u64>,
}

struct World {
    seed: u64,
    random: Random,
    /// Such a world has no clones: the rules do not cover both together.
    failover_may_lose: bool,
    sites: Vec<Site>,
    stored: BTreeMap<BranchId, Disk>,
    notes: Notes,
}

impl World {
    fn branches(&self) -> Vec<Branch> {
        let mut branches: Vec<Branch> = self.stored.values().map(Disk::branch).collect();
        rank(&mut branches, &self.notes);
        branches
    }

    fn default_restore(&self) -> Option<Disk> {
        let standing: Vec<Branch> = self.branches().into_iter().filter(Branch::stands).collect();
        (standing.len() == 1).then(|| self.stored[&standing[0].id].clone())
    }

    fn claim(&mut self, own: &Branch) {
        let due = claims_due(own, &self.branches(), &self.notes, self.failover_may_lose);
        self.notes.claimed.extend(due);
    }

    fn begin(&mut self, site: usize, epoch: u64) {
        let disk = &mut self.sites[site].disk;
        let first = Version(disk.commits.len() as u64 + 1);
        let tag = Tag(self.random.number());
        disk.lineage.begin(LineageEntry { epoch: Epoch(epoch), tag, first });
        let own = disk.branch();
        self.notes.begun.insert(own.id);
        self.claim(&own);
        self.upload(site);
    }

    fn upload(&mut self, site: usize) {
        let disk = self.sites[site].disk.clone();
        let own = disk.branch();
        self.stored.insert(own.id, disk.clone());
        let mut says_well = self.notes.is_undisputed(own.id);
        if !says_well {
            self.claim(&own);
            says_well = verdict(&own, &self.branches(), &self.notes) == Verdict::Alone;
        }
        let is_well = self.default_restore().is_some_and(|it| it.commits == disk.commits);
        assert_eq!(says_well, is_well, "seed {}: the writer's verdict is wrong", self.seed);
        if !self.notes.closed.contains(&own.id) {
            self.sites[site].owed = disk.commits;
        }
    }

    fn fail_over(&mut self, site: usize) {
        let Site { disk, owed } = &mut self.sites[site];
        let has_own_commit = disk.branch().last >= disk.lineage.last().unwrap().first;
        if self.failover_may_lose && has_own_commit {
            disk.commits.pop();
            owed.truncate(disk.commits.len());
        }
        let term = term_of(disk.epoch()) + 1;
        self.begin(site, term * EPOCHS_PER_TERM);
    }

    fn add_site(&mut self, disk: Disk, epoch: u64) {
        self.sites.push(Site { disk, owed: Vec::new() });
        self.begin(self.sites.len() - 1, epoch);
    }

    fn keep_one(&mut self) {
        let standing: Vec<Branch> = self.branches().into_iter().filter(Branch::stands).collect();
        let kept = self.random.pick(&standing).id;
        self.notes.closed.extend(self.stored.keys().filter(|id| **id != kept));
        for site in &mut self.sites {
            site.owed.retain(|commit| self.stored[&kept].commits.contains(commit));
        }
    }

    fn step(&mut self) {
        let site = self.random.below(self.sites.len());
        let has_room = self.sites.len() < 3;
        match (self.random.below(16), self.default_restore()) {
            (0 | 1, _) => self.begin(site, self.sites[site].disk.epoch().0 + 1),
            (2 | 3, _) => self.fail_over(site),
            (4, Some(restored)) if has_room => {
                let highest = self.notes.begun.last().unwrap().epoch;
                self.add_site(restored, epoch_after_recovery(highest).0);
            }
            (5, _) if has_room && !self.failover_may_lose => {
                let image = self.sites[site].disk.clone();
                let epoch = image.epoch().0 + 1;
                self.sites[site].disk.commits.push(self.random.number());
                self.upload(site);
                self.add_site(image, epoch);
            }
            (6, None) => self.keep_one(),
            _ => {
                self.sites[site].disk.commits.push(self.random.number());
                self.upload(site);
            }
        }
    }

    fn check(&self) {
        let seed = self.seed;
        let Some(restored) = self.default_restore() else {
            assert!(self.sites.len() > 1, "seed {seed}: a single site needs an operator");
            return;
        };
        for site in &self.sites {
            assert!(restored.commits.starts_with(&site.owed), "seed {seed}: a silent choice");
        }
        let mut named = restored.commits.clone();
        for LeftOut { branch, first, last } in left_out(&restored.branch(), &self.branches()) {
            named.extend(&self.stored[&branch].commits[first.0 as usize - 1..last.0 as usize]);
        }
        named.sort_unstable();
        let all: BTreeSet<u64> = self.stored.values().flat_map(|it| it.commits.clone()).collect();
        assert_eq!(named, Vec::from_iter(all), "seed {seed}: each commit is restored or named");
    }
}

#[test]
fn no_restore_chooses_between_histories_that_both_went_on() {
    for seed in 0..sized(200, 2_000, 20_000) {
        let mut world = World {
            seed,
            random: Random::new(seed),
            failover_may_lose: seed % 2 == 0,
            sites: Vec::new(),
            stored: BTreeMap::new(),
            notes: Notes::default(),
        };
        world.add_site(Disk::default(), 1);
        for _ in 0..40 {
            world.step();
            world.check();
        }
    }
}

#[test]
fn only_a_promotion_replaces_a_branch() {
    let branch = |epochs: &[u64]| {
        let entry = |it: &u64| LineageEntry { epoch: Epoch(*it), tag: Tag(0), first: Version(1) };
        Branch::of_node(&Lineage(epochs.iter().map(entry).collect()), Version(9))
    };
    let former = branch(&[1, 2]);
    assert!(has_replaced(&branch(&[1, EPOCHS_PER_TERM]), &former));
    assert!(!has_replaced(&branch(&[1, 2, 3, EPOCHS_PER_TERM]), &former));
    assert!(!has_replaced(&former, &former));
}
