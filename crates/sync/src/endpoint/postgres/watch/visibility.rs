//! Which transactions a snapshot sees.

use syncline_base::error::Result;

use crate::endpoint::postgres::failure::lost;

/// A result of `pg_current_snapshot()`, reduced to the 32 bits that ids have in the log.
#[derive(Debug, Clone)]
pub(super) struct Visibility {
    xmax: u32,
    running: Vec<u32>,
}

impl Visibility {
    /// Reads `xmin:xmax:running,running,…`.
    pub fn parse(text: &str) -> Result<Visibility> {
        let ids = text.split_terminator([':', ',']).map(|id| Some(id.parse::<u64>().ok()? as u32));
        match ids.collect::<Option<Vec<u32>>>().as_deref() {
            Some([_xmin, xmax, running @ ..]) => {
                Ok(Visibility { xmax: *xmax, running: running.to_vec() })
            }
            _ => Err(lost(format_args!("{text:?} is not a snapshot"))),
        }
    }

    /// Whether the transaction had ended. Ids wrap around, but the server keeps those in use within 2^31 of each other.
    pub fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.xmax).cast_signed() < 0 && !self.running.contains(&xid)
    }
}
