//! What a read asks for beyond "whatever is here".

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, quantity};

/// What a read asks for beyond "whatever is here".
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ReadOptions {
    /// See every acknowledged write, and nothing that a failover can undo. `None` leaves that to the database.
    pub latest: Option<bool>,
    /// Run on the writer.
    pub writer: bool,
    /// See everything acknowledged before the read began.
    pub linearizable: bool,
    /// See at least this receipt; an undone one answers `UNDONE`.
    pub after: Option<Position>,
    /// See nothing older than this.
    pub max_stale: Option<Duration>,
}

impl ReadOptions {
    /// This node's copy, however old.
    #[doc(hidden)]
    pub fn any() -> ReadOptions {
        ReadOptions { latest: Some(false), ..ReadOptions::default() }
    }
}

impl fmt::Display for ReadOptions {
    /// Writes what [`FromStr`] reads.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == ReadOptions::any() {
            return f.write_str("any");
        }
        let asked = [
            (self.latest == Some(true)).then(|| "latest".to_owned()),
            self.writer.then(|| "writer".to_owned()),
            self.linearizable.then(|| "linearizable".to_owned()),
            self.after.map(|receipt| format!("after={receipt}")),
            self.max_stale.map(|most| format!("max-stale={}ms", most.as_millis())),
        ];
        f.write_str(&asked.into_iter().flatten().collect::<Vec<_>>().join(","))
    }
}

impl FromStr for ReadOptions {
    type Err = Error;

    /// Reads `any`, `latest`, `writer`, `linearizable`, `after=RECEIPT`, `max-stale=2s`, several with `,`. Each replaces
    /// the database's default.
    fn from_str(text: &str) -> Result<ReadOptions> {
        let mut options = ReadOptions::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            options.latest.get_or_insert(false);
            match part.split_once('=').map_or((part, None), |(name, value)| (name, Some(value))) {
                ("any", None) => {}
                ("latest", None) => options.latest = Some(true),
                ("writer", None) => options.writer = true,
                ("linearizable", None) => options.linearizable = true,
                ("after", Some(receipt)) => options.after = Some(receipt.parse()?),
                ("max-stale", Some(most)) => options.max_stale = Some(duration(most)?),
                _ => {
                    return Err(Error::invalid(
                        codes::READ_OPTION_INVALID,
                        format!("Syncline-Read does not know {part:?}"),
                    )
                    .hint(
                        "write any, latest, writer, linearizable, after=RECEIPT or max-stale=2s",
                    ));
                }
            }
        }
        Ok(options)
    }
}

/// Reads a duration as the configuration writes it, such as `500ms`, `1.5s` or `7d`.
pub fn duration(text: &str) -> Result<Duration> {
    quantity::duration(text).ok_or_else(|| {
        Error::invalid(codes::DURATION_INVALID, format!("{text:?} is not a duration"))
            .hint("write a number and a unit: 500ms, 2s, 5m, 1h or 7d")
    })
}
