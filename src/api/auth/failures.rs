//! Failures, by who fails: logins by their network, what is denied by its caller. Whoever fails too often is no longer
//! written down each time, and whoever guesses tokens is told to wait.
//!
//! A token that is right always comes in, also from an address that others fail from: behind one proxy, nobody can
//! lock anybody out. The table is bounded; when it is full of fresh failures, one more is not counted.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// So many within [`WINDOW`] are answered as what they are.
const MOST: u32 = 10;
/// How long a failure counts.
pub(crate) const WINDOW: Duration = Duration::from_secs(60);
/// Of so many it is remembered.
const MOST_WHO: usize = 4096;

/// What a failure is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// One of those that are looked at each.
    Counted,
    /// One too many; the first such one of a window.
    Limited,
    /// The same, once more.
    StillLimited,
}

/// How often who failed.
#[derive(Debug)]
pub(crate) struct Failures<W>(Mutex<HashMap<W, (Instant, u32)>>);

impl<W> Default for Failures<W> {
    fn default() -> Self {
        Failures(Mutex::default())
    }
}

impl<W: Hash + Eq> Failures<W> {
    /// One more by `who`.
    pub fn count(&self, who: W, now: Instant) -> Verdict {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !table.contains_key(&who) && table.len() >= MOST_WHO {
            table.retain(|_, (began, _)| now.duration_since(*began) < WINDOW);
            if table.len() >= MOST_WHO {
                return Verdict::Counted;
            }
        }
        let (began, failed) = table.entry(who).or_insert((now, 0));
        if now.duration_since(*began) >= WINDOW {
            (*began, *failed) = (now, 0);
        }
        *failed = failed.saturating_add(1);
        match *failed {
            ..=MOST => Verdict::Counted,
            failed if failed == MOST + 1 => Verdict::Limited,
            _ => Verdict::StillLimited,
        }
    }
}

/// Who has one IPv6 address has 2^64 of them.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_fails_so_often_and_a_minute_later_again() {
        let failures = Failures::default();
        let began = Instant::now();
        let fail = |text: &str, seconds| {
            failures.count(network(text.parse().unwrap()), began + Duration::from_secs(seconds))
        };
        for _ in 0..10 {
            assert_eq!(fail("10.0.0.7", 1), Verdict::Counted);
        }
        assert_eq!(fail("::ffff:10.0.0.7", 59), Verdict::Limited);
        assert_eq!(fail("10.0.0.7", 59), Verdict::StillLimited);
        assert_eq!(fail("10.0.0.8", 59), Verdict::Counted);
        assert_eq!(fail("10.0.0.7", 61), Verdict::Counted);
    }

    #[test]
    fn a_network_is_one_address_and_the_table_is_bounded() {
        let failures = Failures::default();
        let now = Instant::now();
        for low in 0..11u128 {
            failures.count(network(Ipv6Addr::from_bits(0x2001 << 112 | low).into()), now);
        }
        let again = network(Ipv6Addr::from_bits(0x2001 << 112 | 99).into());
        assert_eq!(failures.count(again, now), Verdict::StillLimited);
        for high in 0..100_000u128 {
            failures.count(Ipv6Addr::from_bits(high << 64).into(), now);
        }
        assert_eq!(failures.0.lock().unwrap().len(), MOST_WHO);
        assert_eq!(failures.count("10.0.0.1".parse().unwrap(), now + WINDOW), Verdict::Counted);
        assert_eq!(failures.0.lock().unwrap().len(), 1);
    }
}
