//! How many bytes to send or ask for at once: what the link carries in a few seconds.
//!
//! A publisher cannot see its bytes leave, because sockets and proxies buffer megabytes. A large record on a thin link
//! would look like a broker that does not answer. A large read would be lost whole when the link breaks.

use std::time::Duration;

use super::seam::READ_BYTES;

/// Long enough that a round trip costs little, and well below the timeouts of the brokers and of `connection`.
const TARGET: Duration = Duration::from_secs(4);
const SMALLEST: usize = 32 << 10;

/// It begins small, also after a failure.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchSize(usize);

impl Default for BatchSize {
    fn default() -> BatchSize {
        BatchSize(SMALLEST)
    }
}

impl BatchSize {
    pub fn bytes(self) -> usize {
        self.0
    }

    /// Takes note of a completed transfer.
    pub fn record(&mut self, bytes: usize, took: Duration) {
        let proven = (bytes as f64 * TARGET.as_secs_f64() / took.as_secs_f64().max(1e-6)) as usize;
        // A small transfer is mostly its round trip, and a shaper may let a burst pass. So one quick transfer at most
        // halves or doubles the size. After a quiet time it is small again, for the link may have changed.
        let size = if took > TARGET { proven } else { proven.clamp(self.0 / 2, 2 * self.0) };
        self.0 = size.clamp(SMALLEST, READ_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer(size: &mut BatchSize, bytes: usize, rate: f64) -> Duration {
        let took = Duration::from_secs_f64(0.3 + bytes as f64 / rate);
        size.record(bytes, took);
        took
    }

    #[test]
    fn a_batch_fills_a_fast_link_and_takes_a_few_seconds_on_a_thin_one() {
        let mut size = BatchSize::default();
        for _ in 0..100 {
            transfer(&mut size, 200, 1e7);
        }
        assert_eq!(size.bytes(), SMALLEST, "heartbeats from far away prove nothing");
        for _ in 0..6 {
            let bytes = size.bytes();
            transfer(&mut size, bytes, 1e7);
        }
        assert_eq!(size.bytes(), READ_BYTES);
        transfer(&mut size, 200, 1e7);
        assert_eq!(size.bytes(), READ_BYTES / 2);

        transfer(&mut size, READ_BYTES, 32e3);
        for _ in 0..20 {
            let bytes = size.bytes();
            let took = transfer(&mut size, bytes, 32e3).as_secs_f64();
            assert!((3.5..4.5).contains(&took), "{took}");
        }
    }
}
