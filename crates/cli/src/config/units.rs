//! Durations and sizes as people write them: `"40s"`, `"8MiB"`.

use syncline_base::quantity::{SIZES, show};

pub(crate) use syncline_base::quantity::{duration, show_duration, size};

/// Writes a size in the largest binary unit that leaves no rest.
pub(crate) fn show_size(bytes: u64) -> String {
    show(bytes, &SIZES[..4]).unwrap_or_else(|| format!("{bytes}B"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn what_is_shown_reads_back() {
        for text in ["1ms", "1500ms", "40s", "5m", "24h", "90s", "0ms"] {
            let read = duration(text).unwrap();
            assert_eq!(duration(&show_duration(read)), Some(read), "{text}");
        }
        assert_eq!(show_duration(Duration::from_secs(24 * 3600)), "24h");
        assert_eq!(show_duration(Duration::from_secs(7 * 86_400)), "7d");
        assert_eq!(show_size(10 << 30), "10GiB");
        assert_eq!(size(&show_size(1_000_001)), Some(1_000_001));
    }
}
