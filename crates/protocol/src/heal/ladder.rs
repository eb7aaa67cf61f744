//! Chooses the rung, and finds the fork of two histories.

use syncline_base::change::{Chain, Lineage, Position, Standing, Version};
use syncline_base::error::Result;

/// What brings a copy into step with its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rung {
    /// Nothing: both stand at the same place.
    InStep,
    /// Apply what came after my position.
    Incremental,
    /// Undo what came after this version, then go on.
    Rewind(Version),
    /// Copy everything; why.
    Full(&'static str),
}

/// The names of the rungs, for status and metrics.
pub const RUNGS: [&str; 4] = ["incremental", "rewind", "diff", "full"];

/// What the decision needs to know of one side.
pub struct Side<'a> {
    /// Where it stands.
    pub standing: &'a Standing,
    /// The first version its log still has; none if it is empty.
    pub oldest: Option<Version>,
    /// The chain at a version, as far as its log reaches.
    pub chain_at: &'a mut dyn FnMut(Version) -> Result<Option<Chain>>,
}

impl Side<'_> {
    fn position(&self) -> Position {
        self.standing.position
    }

    /// The earliest version whose chain is known: what the log begins behind.
    fn floor(&self) -> Version {
        match self.oldest {
            Some(oldest) => Version(oldest.0.saturating_sub(1)),
            None => self.position().version,
        }
    }
}

/// Decides the next step of a copy. Steps are taken one at a time: after a rewind, decide again.
pub fn next_step(mine: &mut Side<'_>, theirs: &mut Side<'_>) -> Result<Rung> {
    let (me, them) = (mine.position(), theirs.position());
    if let Some(rung) = step_ahead(me, &mine.standing.lineage, theirs)? {
        return Ok(rung);
    }
    let (lineage, other) = (&mine.standing.lineage, &theirs.standing.lineage);
    let highest = lineage.fork(me.version, other, them.version);
    let lowest = mine.floor().max(theirs.floor());
    if highest < lowest {
        return Ok(Rung::Full("the log no longer reaches back to where the copies diverged"));
    }
    match last_common(mine, theirs, lowest, highest)? {
        Some(fork) if fork < me.version => Ok(Rung::Rewind(fork)),
        Some(_) => Ok(Rung::Full("the source's log has a gap")),
        None => Ok(Rung::Full("the copies share no history that a log still has")),
    }
}

/// The next step of a copy at `me`, if the source's history goes on from there.
pub fn step_ahead(me: Position, lineage: &Lineage, theirs: &mut Side<'_>) -> Result<Option<Rung>> {
    let them = theirs.position();
    let goes_on = me.version <= them.version && (theirs.chain_at)(me.version)? == Some(me.chain);
    let in_step = me == them && *lineage == theirs.standing.lineage;
    Ok(goes_on.then_some(if in_step { Rung::InStep } else { Rung::Incremental }))
}

/// What a copy has that another one lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Only {
    /// Nothing: the other one's history goes on from this one's.
    Nothing,
    /// The commits after this version. Its log has them.
    Commits(Version),
    /// Rows, and its log does not say which. With the version at which the two parted, if it is known.
    Rows(Option<Version>),
}

/// Says what is lost if `theirs` takes the place of `mine`.
pub fn only_in(mine: &mut Side<'_>, theirs: &mut Side<'_>) -> Result<Only> {
    let (me, them) = (mine.position(), theirs.position());
    let there = if me.version <= them.version { (theirs.chain_at)(me.version)? } else { None };
    if there == Some(me.chain) {
        return Ok(Only::Nothing);
    }
    let fork = mine.standing.lineage.fork(me.version, &theirs.standing.lineage, them.version);
    if fork == me.version && there.is_none() {
        return Ok(Only::Nothing);
    }
    let lowest = mine.floor().max(theirs.floor());
    if lowest <= fork {
        // The chains are known there: they decide, also where numbers were repeated.
        let common = last_common(mine, theirs, lowest, fork)?;
        return Ok(common.map_or(Only::Rows(None), Only::Commits));
    }
    match mine.floor() <= fork {
        true => Ok(Only::Commits(fork)),
        false => Ok(Only::Rows(Some(fork).filter(|fork| *fork < me.version))),
    }
}

/// The last version in `lowest..=highest` at which both chains are equal. Chains that part stay apart,
/// so bisection finds it.
fn last_common(
    mine: &mut Side<'_>,
    theirs: &mut Side<'_>,
    lowest: Version,
    highest: Version,
) -> Result<Option<Version>> {
    let mut equal = |version: Version| -> Result<bool> {
        let (a, b) = ((mine.chain_at)(version)?, (theirs.chain_at)(version)?);
        Ok(a.is_some() && a == b)
    };
    if equal(highest)? {
        return Ok(Some(highest));
    }
    if !equal(lowest)? {
        return Ok(None);
    }
    let (mut low, mut high) = (lowest.0, highest.0);
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if equal(Version(middle))? {
            low = middle;
        } else {
            high = middle;
        }
    }
    Ok(Some(Version(low)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::{Digest, Epoch, Lineage, LineageEntry, Tag, Timestamp};

    /// A history: the chain of each version, from 0.
    struct History {
        chains: Vec<u128>,
        lineage: Lineage,
        oldest: u64,
    }

    impl History {
        fn standing(&self) -> Standing {
            let version = self.chains.len() as u64 - 1;
            let entry = self.lineage.last().unwrap();
            Standing {
                position: Position {
                    epoch: entry.epoch,
                    version: Version(version),
                    chain: Chain(*self.chains.last().unwrap()),
                    digest: Digest(0),
                },
                tag: entry.tag,
                at: Timestamp(0),
                verified: Version(0),
                holder: None,
                lineage: self.lineage.clone(),
            }
        }
    }

    fn history(chains: &[u128], lineage: &[(u64, u64, u64)], oldest: u64) -> History {
        let entry = |(epoch, tag, first): &(u64, u64, u64)| LineageEntry {
            epoch: Epoch(*epoch),
            tag: Tag(*tag),
            first: Version(*first),
        };
        let lineage = Lineage(lineage.iter().map(entry).collect());
        History { chains: chains.to_vec(), lineage, oldest }
    }

    fn step(mine: &History, theirs: &History) -> Rung {
        decide(mine, theirs, next_step)
    }

    fn decide<T>(
        mine: &History,
        theirs: &History,
        decision: impl FnOnce(&mut Side<'_>, &mut Side<'_>) -> Result<T>,
    ) -> T {
        let (m, t) = (mine.standing(), theirs.standing());
        let chain = |h: &History, v: Version| {
            let reached = v.0 + 1 >= h.oldest && (v.0 as usize) < h.chains.len();
            Ok(reached.then(|| Chain(h.chains[v.0 as usize])))
        };
        let mut mine_at = |v| chain(mine, v);
        let mut theirs_at = |v| chain(theirs, v);
        let oldest =
            |h: &History| ((h.oldest as usize) < h.chains.len()).then_some(Version(h.oldest));
        let mut mine = Side { standing: &m, oldest: oldest(mine), chain_at: &mut mine_at };
        let mut theirs = Side { standing: &t, oldest: oldest(theirs), chain_at: &mut theirs_at };
        decision(&mut mine, &mut theirs).unwrap()
    }

    fn only(mine: &History, theirs: &History) -> Only {
        decide(mine, theirs, only_in)
    }

    const ONE: &[(u64, u64, u64)] = &[(1, 10, 1)];

    #[test]
    fn a_copy_that_is_behind_goes_on() {
        let copy = history(&[0, 1, 2], ONE, 1);
        assert_eq!(step(&copy, &history(&[0, 1, 2], ONE, 1)), Rung::InStep);
        assert_eq!(step(&copy, &history(&[0, 1, 2, 3], ONE, 1)), Rung::Incremental);
        let new_epoch = history(&[0, 1, 2], &[(1, 10, 1), (2, 20, 3)], 1);
        assert_eq!(step(&copy, &new_epoch), Rung::Incremental, "an epoch without commits");
    }

    #[test]
    fn a_source_that_went_backwards_is_rewound_to() {
        let copy = history(&[0, 1, 2, 3, 4], ONE, 1);
        let restored = history(&[0, 1, 2, 33, 44, 55], &[(1, 10, 1), (2, 20, 3)], 1);
        assert_eq!(step(&copy, &restored), Rung::Rewind(Version(2)));
        assert_eq!(step(&copy, &history(&[0, 1, 2], ONE, 1)), Rung::Rewind(Version(2)));
    }

    #[test]
    fn a_source_that_repeated_its_numbers_is_found_by_chain() {
        let copy = history(&[0, 1, 2, 3, 4, 5, 6], ONE, 1);
        let repeated = history(&[0, 1, 2, 3, 44, 55, 66, 77], ONE, 1);
        assert_eq!(step(&copy, &repeated), Rung::Rewind(Version(3)));
        let same_version = history(&[0, 1, 2, 3, 4, 5, 66], ONE, 1);
        assert_eq!(step(&copy, &same_version), Rung::Rewind(Version(5)));
    }

    #[test]
    fn what_no_log_reaches_is_copied_in_full() {
        let copy = history(&[0, 1, 2, 3], ONE, 1);
        let trimmed = history(&[0, 1, 2, 3, 4, 5, 6], ONE, 6);
        assert!(matches!(step(&copy, &trimmed), Rung::Full(_)));
        let stranger = history(&[0, 7, 8], &[(1, 99, 1)], 1);
        assert_eq!(step(&copy, &stranger), Rung::Rewind(Version(0)), "an empty past is common");
        let forgetful = history(&[0, 1, 2, 3], ONE, 3);
        assert!(matches!(step(&forgetful, &stranger), Rung::Full(_)));
    }

    #[test]
    fn what_only_a_copy_has_is_known_before_it_is_replaced() {
        let copy = history(&[0, 1, 2, 3, 4], ONE, 1);
        let filled = history(&[0, 1, 2, 3, 4], ONE, 4);
        let restored = history(&[0, 1, 2], ONE, 1);
        assert_eq!(only(&copy, &restored), Only::Commits(Version(2)));
        assert_eq!(only(&filled, &restored), Only::Rows(Some(Version(2))));
        let gone_on = history(&[0, 1, 2, 33, 44, 55], &[(1, 10, 1), (2, 20, 3)], 5);
        assert_eq!(only(&copy, &gone_on), Only::Commits(Version(2)), "by lineage");
        assert_eq!(only(&filled, &gone_on), Only::Rows(Some(Version(2))));
        let repeated = history(&[0, 1, 2, 33, 44, 55], ONE, 1);
        assert_eq!(only(&copy, &repeated), Only::Commits(Version(2)), "by chain");
        assert_eq!(only(&filled, &repeated), Only::Rows(None));
    }

    #[test]
    fn a_copy_that_is_behind_has_nothing_of_its_own() {
        let copy = history(&[0, 1, 2], ONE, 3);
        for oldest in [1, 3, 4, 5] {
            let source = history(&[0, 1, 2, 3, 4], ONE, oldest);
            assert_eq!(only(&copy, &source), Only::Nothing, "from {oldest} on");
            let later = history(&[0, 1, 2, 3, 4], &[(1, 10, 1), (2, 20, 4)], oldest);
            assert_eq!(only(&copy, &later), Only::Nothing, "from {oldest} on");
        }
        assert_eq!(only(&copy, &copy), Only::Nothing);
    }

    /// A rewind to the copy's own version would change nothing, and be decided again for ever.
    #[test]
    fn a_copy_whose_position_contradicts_both_logs_is_copied_in_full() {
        let copy = history(&[0, 1, 2], ONE, 1);
        let mut standing = copy.standing();
        standing.position.chain = Chain(22);
        let rung = decide(&copy, &copy, |_, theirs| {
            let mut chain_at = |version: Version| Ok(Some(Chain(version.0.into())));
            let oldest = Some(Version(1));
            next_step(&mut Side { standing: &standing, oldest, chain_at: &mut chain_at }, theirs)
        });
        assert!(matches!(rung, Rung::Full(_)));
    }

    #[test]
    fn bisection_finds_every_fork_that_both_logs_reach() {
        let chains: Vec<u128> = (0..10).collect();
        for fork in 0..9u64 {
            let parted =
                |chain: &u128| if *chain > u128::from(fork) { chain + 100 } else { *chain };
            let source = history(&chains.iter().map(parted).collect::<Vec<_>>(), ONE, 1);
            for oldest in 1..=10 {
                let rung = step(&history(&chains, ONE, oldest), &source);
                if oldest <= fork + 1 {
                    assert_eq!(rung, Rung::Rewind(Version(fork)), "from {oldest} on");
                } else {
                    assert!(matches!(rung, Rung::Full(_)), "fork {fork}, from {oldest} on");
                }
            }
        }
    }
}
