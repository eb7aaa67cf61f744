//! A lock's token, and a write's claim to hold it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// Microseconds fit below this until the year 2286.
const PER_TERM: u128 = 10u128.pow(16);

/// Names one acquisition of a lock. A database's tokens only grow. In JSON, it is a string of digits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LockToken(u128);

impl LockToken {
    /// The term covers a failover that lost the last token, the clock a restore, and the last token a clock set back.
    pub(crate) fn next(self, term: u64, now: Timestamp) -> LockToken {
        LockToken((self.0 + 1).max(u128::from(term) * PER_TERM + u128::from(now.0) % PER_TERM))
    }
}

impl fmt::Display for LockToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for LockToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<LockToken> {
        text.trim().parse().map(LockToken).map_err(|_| {
            Error::invalid(codes::LOCK_INVALID, format!("{text:?} is not a lock token"))
                .hint("send the digits that acquiring the lock returned")
        })
    }
}

impl TryFrom<String> for LockToken {
    type Error = Error;

    fn try_from(text: String) -> Result<LockToken> {
        text.parse()
    }
}

impl From<LockToken> for String {
    fn from(token: LockToken) -> String {
        token.to_string()
    }
}

/// The condition that a token still holds a lock, written `NAME=TOKEN`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The lock.
    pub name: String,
    /// What acquiring it returned.
    pub token: LockToken,
}

impl FromStr for Fence {
    type Err = Error;

    fn from_str(text: &str) -> Result<Fence> {
        let (name, token) = text.rsplit_once('=').ok_or_else(|| {
            Error::invalid(
                codes::LOCK_INVALID,
                format!("{text:?} does not name a lock and its token"),
            )
            .hint("write NAME=TOKEN")
        })?;
        Ok(Fence { name: name.trim().into(), token: token.parse()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_term_outranks_a_lost_token_from_a_faster_clock() {
        let lost = LockToken::default().next(3, Timestamp(1_900_000_000_000_000));
        assert!(LockToken::default().next(4, Timestamp(1)) > lost);
    }
}
