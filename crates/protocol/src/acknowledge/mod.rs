//! ACKNOWLEDGE: when may we say "done"?
//!
//! | answer | the client hears "done" when the commit is |
//! | --- | --- |
//! | `memory` | applied in the writer's memory; durable within `flush_every` |
//! | `disk` | synced in the backing database, or on the leader's disk |
//! | `followers(N)` | also synced on N listed followers |
//! | `all` | also synced on every listed follower |
//!
//! A policy gives the level of a database; a write may raise or lower its own. What it survives
//! stands in its receipt. Nothing here waits: the engine asks which level a group needs, and the
//! answer decides whether its commit is synced before a client hears of it.
//!
//! `confirmations` decides what followers have confirmed, `roster` which followers count, `decision` whether that is
//! enough, and `receipt` what became of a write.
//!
//! `quorum` needs a cluster, whose manager fixes the members of each epoch.

#[doc(hidden)]
pub mod confirmations;
#[doc(hidden)]
pub mod decision;
pub mod receipt;
#[doc(hidden)]
pub mod roster;

use std::fmt;
use std::str::FromStr;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// How safe a commit must be before its client hears "done". Later ones are safer, except that `Followers` can
/// ask for more than `Quorum`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Level {
    /// In the writer's memory.
    Memory,
    /// Synced in the backing database.
    #[default]
    Disk,
    /// Also durable on this many followers.
    Followers(u32),
    /// Durable on a majority.
    Quorum,
    /// Also durable on every registered follower.
    All,
}

impl Level {
    /// What a commit acknowledged at this level survives, in words for the receipt.
    #[doc(hidden)]
    pub fn survives(self) -> &'static str {
        match self {
            Level::Memory => "nothing yet: a crash of the writer may undo it",
            Level::Disk => "loss of the writer's process and of its machine's power",
            Level::Followers(_) => "loss of the writer",
            Level::All => "loss of all nodes but one",
            Level::Quorum => "loss of a minority of the nodes",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Level::Memory => f.write_str("memory"),
            Level::Disk => f.write_str("disk"),
            Level::Followers(n) => write!(f, "followers({n})"),
            Level::All => f.write_str("all"),
            Level::Quorum => f.write_str("quorum"),
        }
    }
}

impl FromStr for Level {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let followers = || text.strip_prefix("followers(")?.strip_suffix(')')?.parse().ok();
        Ok(match text {
            "memory" => Level::Memory,
            "disk" => Level::Disk,
            "all" => Level::All,
            "quorum" => Level::Quorum,
            _ => match followers() {
                Some(0) => Level::Disk,
                Some(n) => Level::Followers(n),
                None => {
                    return Err(Error::invalid(
                        codes::ACKNOWLEDGE_INVALID,
                        format!("{text:?} is not a level of acknowledgement"),
                    )
                    .hint("write memory, disk, followers(N), all or quorum"));
                }
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Level::{self, *};

    #[test]
    fn waiting_for_no_follower_is_the_level_disk() {
        assert_eq!("followers(0)".parse::<Level>().unwrap(), Disk);
    }

    #[test]
    fn a_level_is_read_as_it_is_written() {
        for (text, level) in [
            ("memory", Memory),
            ("disk", Disk),
            ("followers(2)", Followers(2)),
            ("all", All),
            ("quorum", Quorum),
        ] {
            assert_eq!(text.parse::<Level>().unwrap(), level);
            assert_eq!(level.to_string(), text);
        }
        for text in ["", "Disk", "followers", "followers()", "followers(-1)", "followers(2"] {
            assert_eq!(text.parse::<Level>().unwrap_err().code(), "ACKNOWLEDGE_INVALID", "{text}");
        }
    }
}
