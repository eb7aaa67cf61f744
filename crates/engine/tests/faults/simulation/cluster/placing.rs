//! `manager::plan` on random clusters: every step is safe, the steps end, and they end where the page says.

use std::collections::BTreeSet;

use syncline_manager::plan::{Availability, Movable, Planner, Site};
use syncline_protocol::order::placement::{PlacedId, Placement};

use crate::support::{Random, seed_asked_for, sized};

const AT_ONCE: usize = 8;

struct Cluster {
    sites: Vec<Site>,
    databases: Vec<Placement>,
    prefer: Vec<Vec<String>>,
}

fn takes_copies(site: &Site) -> bool {
    site.availability == Availability::Up && !site.is_drained && site.takes_copies
}

fn must_be_left(site: &Site) -> bool {
    site.availability == Availability::Dead || site.is_drained || !site.takes_copies
}

fn agrees(site: &Site) -> bool {
    !site.is_outvoted && !must_be_left(site)
}

impl Cluster {
    fn random(random: &mut Random) -> Cluster {
        use Availability::*;
        let zones = random.pick(&[0, 0, 2, 3, 4]);
        let (is_troubled, has_wishes) = (random.percent(50), random.percent(50));
        let site = |index: usize, random: &mut Random| Site {
            name: format!("n{index}"),
            zone: if zones == 0 { String::new() } else { format!("z{}", random.below(zones)) },
            availability: if is_troubled {
                random.pick(&[Up, Up, Up, Up, Up, Busy, Silent, Dead])
            } else {
                Up
            },
            is_drained: is_troubled && random.percent(10),
            takes_copies: !is_troubled || random.percent(90),
            is_outvoted: is_troubled && random.percent(25),
            is_voter: index < 3,
        };
        let sites: Vec<Site> = (0..3 + random.below(7)).map(|index| site(index, random)).collect();

        // As if the later nodes had just joined.
        let earlier = 3 + random.below(sites.len() - 2);
        let (mut databases, mut prefer) = (Vec::new(), Vec::new());
        for _ in 0..random.below(80) {
            let mut nodes: Vec<String> =
                sites[..earlier].iter().map(|site| site.name.clone()).collect();
            random.shuffle(&mut nodes);
            nodes.truncate(3);
            databases.push(Placement {
                id: PlacedId(random.number()),
                copies: if has_wishes { random.pick(&[1, 3, 3, 3, 5]) } else { 3 },
                nodes,
                is_pinned: has_wishes && random.percent(10),
                ..Placement::default()
            });
            let wish = (has_wishes && random.percent(10)).then(|| random.pick(&sites).name);
            prefer.push(wish.into_iter().collect());
        }
        Cluster { sites, databases, prefer }
    }

    fn site(&self, name: &str) -> &Site {
        self.sites.iter().find(|site| site.name == name).unwrap()
    }

    fn planner(&self) -> Planner {
        Planner::new(self.sites.clone(), self.databases.iter().map(|it| &it.nodes[..]))
    }

    /// False if the cluster is at rest.
    fn take_turn(&mut self) -> bool {
        let movable = self.databases.iter().zip(&self.prefer);
        let movable: Vec<_> = movable
            .map(|(placement, prefer)| Movable { placement, prefer, is_moving: false })
            .collect();
        let changes = self.planner().changes(&movable, AT_ONCE);
        assert!(changes.len() <= AT_ONCE);
        for (index, nodes) in &changes {
            self.check_change(&self.databases[*index], nodes);
            self.databases[*index].nodes.clone_from(nodes);
        }
        !changes.is_empty()
    }

    fn check_change(&self, old: &Placement, nodes: &[String]) {
        assert_eq!(nodes.iter().collect::<BTreeSet<_>>().len(), nodes.len());
        assert!(nodes.len() >= old.nodes.len().min(old.copies), "{old:?} shrinks to {nodes:?}");
        let added: Vec<_> = nodes.iter().filter(|name| !old.has(name)).collect();
        assert!(added.iter().all(|name| takes_copies(self.site(name))));
        let has_agreeing = |nodes: &[String]| nodes.iter().any(|name| agrees(self.site(name)));
        if !added.is_empty() && self.sites.iter().any(|site| takes_copies(site) && agrees(site)) {
            assert!(has_agreeing(nodes), "{old:?} is left to the outvoted {nodes:?}");
        }
        if old.nodes.iter().map(|name| self.site(name)).any(|it| takes_copies(it) && agrees(it)) {
            assert!(has_agreeing(nodes), "{old:?} loses its last node that agrees");
        }
        if old.nodes.len() == nodes.len() {
            assert!(added.len() <= 1, "{old:?} changes at once to {nodes:?}");
            let is_repair = old.nodes.iter().any(|name| must_be_left(self.site(name)));
            let has_silent =
                self.sites.iter().any(|site| site.availability == Availability::Silent);
            assert!(is_repair || !(old.is_pinned || has_silent));
        }
    }

    fn check_rest(&self) {
        let is_healthy = self.sites.iter().all(|site| takes_copies(site) && agrees(site));
        for (placement, prefer) in self.databases.iter().zip(&self.prefer) {
            if self.sites.iter().any(|site| takes_copies(site) && !placement.has(&site.name)) {
                assert_eq!(placement.nodes.len(), placement.copies);
                assert!(!placement.nodes.iter().any(|name| must_be_left(self.site(name))));
            }
            if !is_healthy || placement.is_pinned {
                continue;
            }
            assert!(prefer.iter().all(|name| placement.has(name)));
            let zones: BTreeSet<_> = self.sites.iter().map(|site| &site.zone).collect();
            let used: BTreeSet<_> =
                placement.nodes.iter().map(|name| &self.site(name).zone).collect();
            assert_eq!(used.len(), zones.len().min(placement.nodes.len()), "{placement:?}");
        }

        let has_wishes = self.databases.iter().any(|it| it.is_pinned)
            || self.prefer.iter().any(|it| !it.is_empty());
        if is_healthy && !has_wishes && self.sites[0].zone.is_empty() {
            let copies =
                |site: &Site| self.databases.iter().filter(|it| it.has(&site.name)).count();
            let counts: Vec<usize> = self.sites.iter().map(copies).collect();
            let (fewest, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
            assert!(*most <= fewest + 1 + fewest / 10, "{counts:?}");
        }
    }

    fn settle_voters(&mut self) {
        for _ in 0..20 {
            let Some(voters) = self.planner().next_voters() else {
                let count = self.sites.iter().filter(|site| site.is_voter).count();
                let is_free = |site: &Site| {
                    !site.is_voter && !site.is_drained && site.availability == Availability::Up
                };
                let is_lost = |site: &Site| {
                    site.is_voter && (site.is_drained || site.availability == Availability::Dead)
                };
                assert!(
                    !self.sites.iter().any(is_free)
                        || (count == 5 && !self.sites.iter().any(is_lost))
                );
                return;
            };
            assert!(voters.len() <= 5);
            assert_eq!(voters.iter().filter(|name| !self.site(name).is_voter).count(), 1);
            self.sites.iter_mut().for_each(|site| site.is_voter = voters.contains(&site.name));
        }
        panic!("the voters change for ever");
    }
}

#[test]
fn a_cluster_that_is_left_alone_comes_to_rest_repaired_spread_and_balanced() {
    let seeds = seed_asked_for().map_or(0..sized(300, 2_000, 100_000), |seed| seed..seed + 1);
    for seed in seeds {
        let settled = std::panic::catch_unwind(|| {
            let mut cluster = Cluster::random(&mut Random::new(seed));
            assert!((0..500).any(|_| !cluster.take_turn()), "the moves never end");
            cluster.check_rest();
            cluster.settle_voters();
        });
        assert!(settled.is_ok(), "replay with SYNCLINE_SEED={seed}");
    }
}

#[test]
fn a_rolling_change_of_a_setting_moves_nothing() {
    for seed in 0..100 {
        let mut cluster = Cluster::random(&mut Random::new(seed));
        cluster.sites.iter_mut().for_each(|site| site.is_outvoted = false);
        assert!((0..500).any(|_| !cluster.take_turn()));
        let count = cluster.sites.len();
        for changed in 1..count {
            for (index, site) in cluster.sites.iter_mut().enumerate() {
                let others = if index < changed { count - changed } else { changed };
                site.is_outvoted = 2 * others > count;
            }
            assert!(!cluster.take_turn(), "seed {seed}, with {changed} nodes changed");
        }
    }
}

/// Four healthy nodes, and two databases on the first three.
fn lopsided() -> Cluster {
    let site = |index| Site {
        name: format!("n{index}"),
        zone: String::new(),
        availability: Availability::Up,
        is_drained: false,
        takes_copies: true,
        is_outvoted: false,
        is_voter: index < 3,
    };
    let nodes = ["n0", "n1", "n2"].map(String::from).into();
    let placement = Placement { copies: 3, nodes, ..Placement::default() };
    let sites = (0..4).map(site).collect();
    Cluster { sites, databases: vec![placement; 2], prefer: vec![Vec::new(); 2] }
}

#[test]
#[should_panic = "[2, 2, 2, 0]"]
fn the_check_sees_a_rest_without_balance() {
    lopsided().check_rest();
}

#[test]
#[should_panic = "shrinks to"]
fn the_check_sees_a_move_that_gives_up_a_copy() {
    let cluster = lopsided();
    let placement = &cluster.databases[0];
    cluster.check_change(placement, &placement.nodes[1..]);
}
