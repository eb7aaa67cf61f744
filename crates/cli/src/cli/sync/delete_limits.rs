//! `--max-delete` and `--yes`, on the command line and in a configuration file.

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::max_delete::MaxDelete;
use syncline_sync::SyncOptions;

use crate::cli::output::note;

/// `LIMIT`, or `TABLE=LIMIT`.
#[derive(Debug, Clone)]
pub struct GivenLimit {
    table: Option<String>,
    limit: MaxDelete,
}

impl FromStr for GivenLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<GivenLimit, String> {
        match text.rsplit_once('=') {
            Some((table, _)) if table.trim().is_empty() => {
                Err(format!("{text}: write TABLE=LIMIT, such as cart=100%"))
            }
            Some((table, limit)) => {
                // Without the rest of the text, a password in `limit` could not be recognized and hidden.
                let wrong = |_| format!("{text}: write a number of rows, or a share such as 20%");
                Ok(GivenLimit {
                    table: Some(table.trim().to_owned()),
                    limit: limit.parse().map_err(wrong)?,
                })
            }
            None => Ok(GivenLimit { table: None, limit: text.parse()? }),
        }
    }
}

impl fmt::Display for GivenLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.table {
            Some(table) => write!(f, "{table}={}", self.limit),
            None => self.limit.fmt(f),
        }
    }
}

pub(in crate::cli) struct DeleteLimits<'l> {
    pub given: &'l [GivenLimit],
    pub yes: bool,
    /// The sync polls, or is a site's.
    pub is_unattended: bool,
}

impl DeleteLimits<'_> {
    /// The default options with these limits. Warns if `--yes` overrides one.
    pub fn into_options(self) -> Result<SyncOptions, Error> {
        let mut options = SyncOptions {
            yes: self.yes,
            unattended_guard: self.is_unattended,
            ..SyncOptions::default()
        };
        let mut seen = HashSet::new();
        for given in self.given {
            if !seen.insert(given.table.as_deref().map(str::to_ascii_lowercase)) {
                let what = format!(
                    "--max-delete is given multiple times for {}",
                    given.table.as_deref().unwrap_or("all tables")
                );
                return Err(Error::invalid(codes::ARGUMENT_INVALID, what)
                    .hint("give one limit for all tables, and at most one for each table"));
            }
            if self.yes {
                note(format_args!(
                    "warning: --max-delete {given} has no effect, because --yes allows all deletes"
                ));
            }
            match &given.table {
                Some(table) => options.max_delete_by_table.push((table.clone(), given.limit)),
                None => {
                    options.max_delete = given.limit;
                    options.unattended_guard = false;
                    options.limits_truncation = true;
                }
            }
        }
        Ok(options)
    }
}
