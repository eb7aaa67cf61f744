//! Random restarts, failovers, drills, clones and recoveries, against an oracle that compares whole lists of commits.

use std::collections::BTreeMap;

use syncline_base::change::member::{EPOCHS_PER_TERM, epoch_after_recovery};
use syncline_base::change::{Epoch, LineageEntry, Tag};
use syncline_test_kit::random::Random;
use syncline_test_kit::tier::sized;

use super::*;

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

    /// Whether it is from a later recovery than `original`, and has added commits to all of the original's.
    fn is_drill_of(&self, original: &Disk) -> bool {
        recoveries(self.epoch()) > recoveries(original.epoch())
            && self.commits.len() > original.commits.len()
            && self.commits.starts_with(&original.commits)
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
    /// Each recovery that a running, earlier site has found ahead of itself, with that site's commits at the time. A
    /// default restore must not give that recovery's continuation of them until an operator has chosen.
    noticed_drills: Vec<(u64, Disk)>,
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            seed,
            random: Random::new(seed),
            failover_may_lose: seed.is_multiple_of(2),
            sites: Vec::new(),
            stored: BTreeMap::new(),
            notes: Notes::default(),
            noticed_drills: Vec::new(),
        };
        world.add_site(Disk::default(), 1);
        world
    }

    fn branches(&self) -> Vec<Branch> {
        let mut branches: Vec<Branch> = self.stored.values().map(Disk::branch).collect();
        rank(&mut branches, &self.notes);
        branches
    }

    fn default_restore(&self) -> Option<Disk> {
        let standing: Vec<Branch> = self.branches().into_iter().filter(Branch::stands).collect();
        (standing.len() == 1).then(|| self.stored[&standing[0].id].clone())
    }

    /// The steps of `Claimant::claim`, for a writer that still leads.
    fn claim(&mut self, own: &Branch) {
        let due = claims_due(own, &self.branches(), &self.notes, self.failover_may_lose);
        self.notes.claimed.extend(due);
        let due = contests_due(own, &self.branches(), &self.notes);
        self.notes.contested.extend(due);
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
        self.stored.insert(disk.branch().id, disk);
        self.review(site);
    }

    /// A writer reads the notes after an upload. An idle one does so, too: from time to time, and at a clean stop.
    fn review(&mut self, site: usize) {
        let disk = self.sites[site].disk.clone();
        let own = disk.branch();
        let is_open = !self.notes.closed.contains(&own.id);
        if let Some(restored) = self.default_restore()
            && is_open
            && restored.is_drill_of(&disk)
        {
            for entry in &restored.lineage.0 {
                self.noticed_drills.push((recoveries(entry.epoch), disk.clone()));
            }
        }

        let mut says_well = self.notes.is_undisputed(own.id);
        if !says_well {
            self.claim(&own);
            says_well = verdict(&own, &self.branches(), &self.notes) == Verdict::Alone;
        }
        let is_well =
            is_open && self.default_restore().is_some_and(|it| it.commits == disk.commits);
        assert_eq!(says_well, is_well, "seed {}: the writer's verdict is wrong", self.seed);
        if is_open {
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

    fn recover(&mut self, restored: Disk) {
        let highest = self.notes.begun.last().unwrap().epoch;
        self.add_site(restored, epoch_after_recovery(highest).0);
    }

    fn keep_one(&mut self) {
        let standing: Vec<Branch> = self.branches().into_iter().filter(Branch::stands).collect();
        let kept = self.random.pick(&standing).id;
        self.notes.closed.extend(self.stored.keys().filter(|id| **id != kept));
        self.noticed_drills.clear();
        for site in &mut self.sites {
            site.owed.retain(|commit| self.stored[&kept].commits.contains(commit));
        }
    }

    fn step(&mut self) {
        let site = self.random.below(self.sites.len());
        let has_room = self.sites.len() < 3;
        match (self.random.below(20), self.default_restore()) {
            (0 | 1, _) => self.begin(site, self.sites[site].disk.epoch().0 + 1),
            (2 | 3, _) => self.fail_over(site),
            (4, Some(restored)) if has_room => self.recover(restored),
            (5, _) if has_room && !self.failover_may_lose => {
                let image = self.sites[site].disk.clone();
                let epoch = image.epoch().0 + 1;
                self.sites[site].disk.commits.push(self.random.number());
                self.upload(site);
                self.add_site(image, epoch);
            }
            (6, None) => self.keep_one(),
            (7..=9, _) => self.review(site),
            // All sites are lost. Whatever was contested before, their replacement needs no operator.
            (10, Some(restored)) => {
                self.sites.clear();
                self.recover(restored);
            }
            _ => {
                self.sites[site].disk.commits.push(self.random.number());
                self.upload(site);
            }
        }
    }

    /// Any two standing branches have diverged, or a drill has added commits to one of them.
    fn check_conflict_is_real(&self) {
        let standing: Vec<Branch> = self.branches().into_iter().filter(Branch::stands).collect();
        for branch in &standing {
            let one = &self.stored[&branch.id];
            for rival in standing.iter().filter(|it| it.id != branch.id) {
                let other = &self.stored[&rival.id];
                let is_real = !other.commits.starts_with(&one.commits) || other.is_drill_of(one);
                assert!(is_real, "seed {}: a false conflict", self.seed);
            }
        }
    }

    fn check(&self) {
        let seed = self.seed;
        let Some(restored) = self.default_restore() else {
            assert!(self.sites.len() > 1, "seed {seed}: a single site needs an operator");
            self.check_conflict_is_real();
            return;
        };
        for site in &self.sites {
            assert!(restored.commits.starts_with(&site.owed), "seed {seed}: a silent choice");
        }
        for (recovery, original) in &self.noticed_drills {
            let is_drill =
                recoveries(restored.epoch()) == *recovery && restored.is_drill_of(original);
            assert!(!is_drill, "seed {seed}: a drill has replaced an idle site");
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
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_restore_chooses_between_histories_that_both_went_on() {
    // In seed 2034, a drill starts from another drill, which then writes again.
    for seed in (0..sized(200, 2_000, 20_000)).chain([2034]) {
        let mut world = World::new(seed);
        for _ in 0..50 {
            world.step();
            world.check();
        }
    }
}

/// Production and a drill both write, and then production's claim is removed from the notes.
#[test]
#[should_panic = "a silent choice"]
fn the_oracle_sees_a_restore_that_chooses() {
    let mut world = World::new(1);
    world.sites[0].disk.commits.push(1);
    world.upload(0);
    world.recover(world.sites[0].disk.clone());
    for (site, commit) in [(1, 2), (0, 3)] {
        world.sites[site].disk.commits.push(commit);
        world.upload(site);
    }
    assert!(world.default_restore().is_none());
    world.notes.claimed.clear();
    world.notes.contested.clear();
    world.check();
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
