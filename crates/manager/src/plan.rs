//! Where placed databases should be, and which nodes should vote. A wrong decision here costs time, and never a write.
//!
//! A change replaces one node of a placement, or corrects their number. Changes are looked for in this order:
//!
//! | change | when |
//! | --- | --- |
//! | repair | a placed node is dead, drained or removed; or there are more or fewer nodes than `copies` |
//! | prefer | the node that should lead has no copy |
//! | spread | two copies share a zone, and another zone has two fewer |
//! | balance | a node has over a tenth more copies than another that could take one |
//! | lead | a node is to lead over a tenth more databases than another of that placement |
//!
//! Only repairs are made while a node is silent but not yet dead, or for a placement that an operator has pinned. Every
//! other change lowers a sum that no later row raises, so a cluster that is left alone comes to rest.
//!
//! A database needs one node that *agrees* with the majority's settings, which then leads it. So such a node is added
//! first and removed last, and only a repair that finds none goes without. Being outvoted is no reason for a change:
//! in a rolling change of a setting it happens to most nodes in turn.
//!
//! Left out: sizes and load. Every database counts as one.

use std::collections::BTreeSet;

use syncline_protocol::order::placement::{PlacedId, Placement};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::voters::MAX_VOTERS;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Availability {
    #[default]
    Up,
    /// It keeps its copies, but takes no more: its disk is low or stalled, or it is shutting down.
    Busy,
    /// It does not answer, and may come back.
    Silent,
    /// It has been silent for `cluster.replace_after`.
    Dead,
}

/// A node of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Site {
    pub name: String,
    pub zone: String,
    pub availability: Availability,
    /// It is to have no copies, and to give its vote away.
    pub is_drained: bool,
    /// False for a node that is only there to vote.
    pub takes_copies: bool,
    pub is_voter: bool,
    /// A majority agrees on other settings for placed databases, or its own are not recorded yet.
    pub is_outvoted: bool,
}

impl Site {
    fn is_in_service(&self) -> bool {
        self.availability == Availability::Up && !self.is_drained
    }

    fn is_lost(&self) -> bool {
        self.availability == Availability::Dead || self.is_drained
    }

    /// Whether it may keep copies, and would lead them with the majority's settings.
    pub fn agrees(&self) -> bool {
        !self.is_outvoted && self.takes_copies && !self.is_lost()
    }
}

/// A database that may be changed.
#[derive(Clone, Copy)]
pub struct Movable<'a> {
    pub placement: &'a Placement,
    pub prefer: &'a [String],
    /// Its last change is not complete yet, so only a repair is made.
    pub is_moving: bool,
}

/// The nodes, and how much is placed on each.
pub struct Planner {
    sites: Vec<Site>,
    /// By the index in `sites`.
    copies: Vec<usize>,
    leads: Vec<usize>,
}

impl Planner {
    pub fn new<'a>(sites: Vec<Site>, placed: impl Iterator<Item = &'a [String]>) -> Planner {
        let counts = vec![0; sites.len()];
        let mut planner = Planner { sites, copies: counts.clone(), leads: counts };
        for nodes in placed {
            planner.count(nodes, 1);
        }
        planner
    }

    fn count(&mut self, nodes: &[String], by: isize) {
        for (place, name) in nodes.iter().enumerate() {
            let Some(site) = self.index(name) else { continue };
            self.copies[site] = self.copies[site].saturating_add_signed(by);
            if place == 0 {
                self.leads[site] = self.leads[site].saturating_add_signed(by);
            }
        }
    }

    fn index(&self, name: &str) -> Option<usize> {
        self.sites.iter().position(|site| site.name == name)
    }

    fn takes_copies(&self, site: usize) -> bool {
        self.sites[site].is_in_service() && self.sites[site].takes_copies
    }

    fn must_be_left(&self, name: &str) -> bool {
        let Some(site) = self.index(name).map(|site| &self.sites[site]) else { return true };
        site.is_lost() || !site.takes_copies
    }

    fn count_agreeing(&self, nodes: &[String]) -> usize {
        let sites = nodes.iter().filter_map(|name| self.index(name));
        sites.filter(|site| self.sites[*site].agrees()).count()
    }

    /// Whether none of `nodes` agrees, although another node does.
    fn is_left_to_outvoted(&self, nodes: &[String]) -> bool {
        self.count_agreeing(nodes) == 0 && self.sites.iter().any(Site::agrees)
    }

    /// How many of `nodes` are in the zone of `site`. Nodes without a zone share none.
    fn in_zone_of(&self, site: usize, nodes: &[String]) -> usize {
        let zone = &self.sites[site].zone;
        if zone.is_empty() {
            return 0;
        }
        let sites = nodes.iter().filter_map(|name| self.index(name));
        sites.filter(|other| *other != site && self.sites[*other].zone == *zone).count()
    }

    /// The best node to add to `nodes`: one that agrees if none of them does, in the zone with the fewest of them, and
    /// with the fewest copies.
    fn best_addition(&self, id: PlacedId, nodes: &[String], not: &[String]) -> Option<usize> {
        let is_free =
            |site: &usize| self.takes_copies(*site) && !not.contains(&self.sites[*site].name);
        let must_agree = self.count_agreeing(nodes) == 0;
        (0..self.sites.len()).filter(is_free).min_by_key(|site| {
            let hash = xxh3_64_with_seed(self.sites[*site].name.as_bytes(), id.0);
            let is_unfit = must_agree && !self.sites[*site].agrees();
            (is_unfit, self.in_zone_of(*site, nodes), self.copies[*site], hash)
        })
    }

    /// The nodes for a new database, its leader first. Fewer than `copies` if no more take one.
    pub fn place(&self, id: PlacedId, copies: usize) -> Vec<String> {
        let mut nodes = self.resize(&Placement { id, ..Placement::default() }, copies);
        nodes.sort_by_key(|name| self.index(name).map(|site| self.leads[site]));
        nodes
    }

    /// The placement's nodes, with the best ones added or the most dispensable removed. Too few if no more take a copy.
    pub fn resize(&self, placement: &Placement, copies: usize) -> Vec<String> {
        let mut nodes = placement.nodes.clone();
        while nodes.len() < copies
            && let Some(site) = self.best_addition(placement.id, &nodes, &nodes)
        {
            nodes.push(self.sites[site].name.clone());
        }
        while nodes.len() > copies {
            nodes.remove(self.most_dispensable(&nodes));
        }
        nodes
    }

    /// At most `limit` new lists of nodes, the most urgent first, each with the index of its database.
    pub fn changes(
        &mut self,
        databases: &[Movable<'_>],
        limit: usize,
    ) -> Vec<(usize, Vec<String>)> {
        type Rule = fn(&Planner, Movable<'_>) -> Option<Vec<String>>;
        let mut rules: Vec<Rule> = vec![Planner::repair];
        if self.sites.iter().all(|site| site.availability != Availability::Silent) {
            rules.extend([
                Planner::prefer as Rule,
                Planner::spread,
                Planner::balance,
                Planner::lead,
            ]);
        }
        let mut changes: Vec<(usize, Vec<String>)> = Vec::new();
        for (urgency, rule) in rules.into_iter().enumerate() {
            for (index, database) in databases.iter().enumerate() {
                if changes.len() >= limit {
                    return changes;
                }
                let is_fixed = urgency > 0 && (database.is_moving || database.placement.is_pinned);
                if is_fixed || changes.iter().any(|(changed, _)| *changed == index) {
                    continue;
                }
                let Some(nodes) = rule(self, *database) else { continue };
                if urgency > 0 && self.is_left_to_outvoted(&nodes) {
                    continue;
                }
                self.count(&database.placement.nodes, -1);
                self.count(&nodes, 1);
                changes.push((index, nodes));
            }
        }
        changes
    }

    /// The best node to take the place of `nodes[place]`.
    fn replacement(&self, placement: &Placement, place: usize) -> Option<usize> {
        let mut others = placement.nodes.clone();
        others.remove(place);
        self.best_addition(placement.id, &others, &placement.nodes)
    }

    fn replaced(&self, placement: &Placement, place: usize, site: usize) -> Vec<String> {
        let mut nodes = placement.nodes.clone();
        nodes[place].clone_from(&self.sites[site].name);
        nodes
    }

    /// The place of the node that is missed least: one that must be left, or else one in the fullest zone,
    /// but not the last that agrees.
    fn most_dispensable(&self, nodes: &[String]) -> usize {
        let agreeing = self.count_agreeing(nodes);
        let dispensability = |place: &usize| {
            let Some(site) = self.index(&nodes[*place]) else {
                return (true, true, true, usize::MAX, 0);
            };
            let is_silent = self.sites[site].availability == Availability::Silent;
            let is_spare = agreeing > 1 || !self.sites[site].agrees();
            let in_zone = self.in_zone_of(site, nodes);
            (self.must_be_left(&nodes[*place]), is_silent, is_spare, in_zone, self.copies[site])
        };
        (0..nodes.len()).max_by_key(dispensability).expect("a placement has a node")
    }

    fn repair(&self, Movable { placement, .. }: Movable<'_>) -> Option<Vec<String>> {
        let nodes = &placement.nodes;
        if nodes.len() != placement.copies {
            let resized = self.resize(placement, placement.copies);
            if resized != *nodes {
                return Some(resized);
            }
        }
        // Without a replacement the node stays placed, so that the number of members does not fall.
        let place = nodes.iter().position(|name| self.must_be_left(name))?;
        Some(self.replaced(placement, place, self.replacement(placement, place)?))
    }

    fn preferred(&self, database: Movable<'_>) -> Option<usize> {
        let mut sites = database.prefer.iter().filter_map(|name| self.index(name));
        sites.find(|site| !self.must_be_left(&self.sites[*site].name))
    }

    fn prefer(&self, database: Movable<'_>) -> Option<Vec<String>> {
        let placement = database.placement;
        let site = self.preferred(database).filter(|site| self.takes_copies(*site))?;
        if placement.has(&self.sites[site].name) {
            return None;
        }
        let in_same_zone = |name: &String| self.in_zone_of(site, std::slice::from_ref(name)) > 0;
        let place = placement.nodes.iter().position(in_same_zone);
        let place = place.unwrap_or_else(|| self.most_dispensable(&placement.nodes));
        Some(self.replaced(placement, place, site))
    }

    /// The first change of one node for which `is_better` holds, given both nodes and the others of the placement.
    fn improve(
        &self,
        database: Movable<'_>,
        is_better: impl Fn(usize, usize, &[String]) -> bool,
    ) -> Option<Vec<String>> {
        let placement = database.placement;
        for (place, name) in placement.nodes.iter().enumerate() {
            let Some(from) = self.index(name) else { continue };
            let to = self.replacement(placement, place)?;
            let mut others = placement.nodes.clone();
            others.remove(place);
            if self.preferred(database) != Some(from) && is_better(from, to, &others) {
                return Some(self.replaced(placement, place, to));
            }
        }
        None
    }

    fn spread(&self, database: Movable<'_>) -> Option<Vec<String>> {
        let nodes = &database.placement.nodes;
        let mut sites = nodes.iter().filter_map(|name| self.index(name));
        sites.find(|site| self.in_zone_of(*site, nodes) > 0)?;
        self.improve(database, |from, to, others| {
            self.in_zone_of(to, others) < self.in_zone_of(from, others)
        })
    }

    fn balance(&self, database: Movable<'_>) -> Option<Vec<String>> {
        let takers = (0..self.sites.len()).filter(|site| self.takes_copies(*site));
        let fewest = takers.map(|site| self.copies[site]).min()?;
        let mut sites = database.placement.nodes.iter().filter_map(|name| self.index(name));
        sites.find(|site| is_uneven(self.copies[*site], fewest))?;
        self.improve(database, |from, to, others| {
            self.in_zone_of(to, others) <= self.in_zone_of(from, others)
                && is_uneven(self.copies[from], self.copies[to])
        })
    }

    fn lead(&self, Movable { placement, .. }: Movable<'_>) -> Option<Vec<String>> {
        let leads = |place: usize| {
            let site = self.index(&placement.nodes[place])?;
            self.takes_copies(site).then(|| self.leads[site])
        };
        let others = (1..placement.nodes.len()).filter_map(|place| Some((leads(place)?, place)));
        let (fewest, place) = others.min()?;
        if !is_uneven(leads(0)?, fewest) {
            return None;
        }
        let mut nodes = placement.nodes.clone();
        nodes.swap(0, place);
        Some(nodes)
    }

    /// The voters after one change, if one is due: a learner gets a vote that is free, or that of a voter which is dead,
    /// drained, or in a zone with two more voters than the learner's.
    pub fn next_voters(&self) -> Option<BTreeSet<String>> {
        let sites = || 0..self.sites.len();
        let voter_sites = || sites().filter(|site| self.sites[*site].is_voter);
        let mut voters: Vec<String> = voter_sites().map(|it| self.sites[it].name.clone()).collect();
        let learners =
            sites().filter(|it| !self.sites[*it].is_voter && self.sites[*it].is_in_service());
        let learner = learners.min_by_key(|site| self.in_zone_of(*site, &voters))?;
        if voters.len() >= MAX_VOTERS {
            let is_lost = |site: usize| self.sites[site].is_lost();
            let worst =
                voter_sites().max_by_key(|it| (is_lost(*it), self.in_zone_of(*it, &voters)))?;
            let is_crowded = self.in_zone_of(worst, &voters) > self.in_zone_of(learner, &voters)
                && self.sites.iter().all(|site| site.availability != Availability::Silent);
            if !is_lost(worst) && !is_crowded {
                return None;
            }
            voters.retain(|name| *name != self.sites[worst].name);
        }
        voters.push(self.sites[learner].name.clone());
        Some(voters.into_iter().collect())
    }
}

/// Whether moving one from `more` to `fewer` is worth it. Exact balance would move a copy for every drop.
fn is_uneven(more: usize, fewer: usize) -> bool {
    more > fewer + 1 + fewer / 10
}
