//! Rate limits for failures: logins by network, denials by caller. Above the limit they are not audited one by one,
//! and a client that guesses tokens is told to wait.
//!
//! A valid token is always accepted, so clients behind one proxy cannot lock each other out. The table is bounded:
//! while it is full of recent failures, new keys are not counted.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Failures allowed within [`WINDOW`].
const MAX_FAILURES: u32 = 10;
/// How long a failure counts.
pub(crate) const WINDOW: Duration = Duration::from_secs(60);
const MAX_KEYS: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RateLimit {
    /// Within the limit.
    Counted,
    /// The first failure above the limit in this window.
    Limited,
    /// A later one.
    StillLimited,
}

#[derive(Debug)]
pub(crate) struct Failures<W>(Mutex<HashMap<W, (Instant, u32)>>);

impl<W> Default for Failures<W> {
    fn default() -> Self {
        Failures(Mutex::default())
    }
}

impl<W: Hash + Eq> Failures<W> {
    pub fn count(&self, key: W, now: Instant) -> RateLimit {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !table.contains_key(&key) && table.len() >= MAX_KEYS {
            table.retain(|_, (began, _)| now.duration_since(*began) < WINDOW);
            if table.len() >= MAX_KEYS {
                return RateLimit::Counted;
            }
        }
        let (began, failed) = table.entry(key).or_insert((now, 0));
        if now.duration_since(*began) >= WINDOW {
            (*began, *failed) = (now, 0);
        }
        *failed = failed.saturating_add(1);
        match *failed {
            ..=MAX_FAILURES => RateLimit::Counted,
            failed if failed == MAX_FAILURES + 1 => RateLimit::Limited,
            _ => RateLimit::StillLimited,
        }
    }
}

/// Groups IPv6 addresses by /64, since one client usually controls a whole prefix.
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
            assert_eq!(fail("10.0.0.7", 1), RateLimit::Counted);
        }
        assert_eq!(fail("::ffff:10.0.0.7", 59), RateLimit::Limited);
        assert_eq!(fail("10.0.0.7", 59), RateLimit::StillLimited);
        assert_eq!(fail("10.0.0.8", 59), RateLimit::Counted);
        assert_eq!(fail("10.0.0.7", 61), RateLimit::Counted);
    }

    #[test]
    fn a_network_is_one_address_and_the_table_is_bounded() {
        let failures = Failures::default();
        let now = Instant::now();
        for low in 0..11u128 {
            failures.count(network(Ipv6Addr::from_bits(0x2001 << 112 | low).into()), now);
        }
        let again = network(Ipv6Addr::from_bits(0x2001 << 112 | 99).into());
        assert_eq!(failures.count(again, now), RateLimit::StillLimited);
        for high in 0..syncline_test_kit::tier::sized(5_000, 100_000, 100_000_u128) {
            failures.count(Ipv6Addr::from_bits(high << 64).into(), now);
        }
        assert_eq!(failures.0.lock().unwrap().len(), MAX_KEYS);
        assert_eq!(failures.count("10.0.0.1".parse().unwrap(), now + WINDOW), RateLimit::Counted);
        assert_eq!(failures.0.lock().unwrap().len(), 1);
    }
}
