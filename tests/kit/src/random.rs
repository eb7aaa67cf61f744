//! Random numbers that a seed repeats: SplitMix64.
//!
//! Some tests replay a seed that once showed a fault. They lose their meaning if these sequences change.

use std::time::UNIX_EPOCH;

use super::tier::{is_search, seed_asked_for};

const FIXED_SEED: u64 = 1;

pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Seeded by `SYNCLINE_SEED`. Without that variable, `--all` and `--long` draw a fresh seed, and the other tiers use a
    /// fixed one. Prints the seed, which a failed test then shows.
    pub fn fresh() -> Random {
        let now = UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64;
        let seed = seed_asked_for().unwrap_or(if is_search() { now } else { FIXED_SEED });
        eprintln!("SYNCLINE_SEED={seed}");
        Random(seed)
    }

    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number from 0 to `end - 1`, of any integer type.
    pub fn below<T: TryInto<u64> + TryFrom<u64>>(&mut self, end: T) -> T {
        let Ok(end) = end.try_into() else { panic!("the end is negative") };
        let Ok(number) = T::try_from(self.number() % end) else { unreachable!("it is below a T") };
        number
    }

    pub fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for i in (1..items.len()).rev() {
            items.swap(i, self.below(i + 1));
        }
    }
}
