//! The clock of leases and promises, which must also run while the machine is suspended.

use std::time::Duration;

/// The time since the machine started. Unlike [`Instant`](std::time::Instant), it includes suspensions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Uptime(pub Duration);

impl Uptime {
    pub fn now() -> Uptime {
        let clock = std::cfg_select! {
            target_os = "linux" => libc::CLOCK_BOOTTIME,
            _ => libc::CLOCK_MONOTONIC,
        };
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `time` is valid for the call.
        let failed = unsafe { libc::clock_gettime(clock, &raw mut time) };
        assert_eq!(failed, 0, "the system has this clock");
        Uptime(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }
}
