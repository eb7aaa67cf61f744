//! Presents two sources to the decisions of [`syncline_protocol::heal`].

use syncline_base::change::{Standing, Version};
use syncline_base::error::Result;
use syncline_protocol::heal::Side;
use syncline_store::Source;

/// A source, with its standing and the start of its log read once.
pub(super) struct LogView<'a> {
    source: &'a mut dyn Source,
    pub standing: Standing,
    oldest: Option<Version>,
}

impl LogView<'_> {
    pub fn of(source: &mut dyn Source) -> Result<LogView<'_>> {
        Ok(LogView { standing: source.standing()?, oldest: source.oldest()?, source })
    }

    pub fn compare<T>(
        mut self,
        mut other: LogView<'_>,
        decide: fn(&mut Side<'_>, &mut Side<'_>) -> Result<T>,
    ) -> Result<T> {
        self.with_side(|mine| other.with_side(|theirs| decide(mine, theirs)))
    }

    pub fn with_side<T>(&mut self, work: impl FnOnce(&mut Side<'_>) -> T) -> T {
        let chain_at = &mut |version| self.source.chain_at(version);
        work(&mut Side { standing: &self.standing, oldest: self.oldest, chain_at })
    }
}
