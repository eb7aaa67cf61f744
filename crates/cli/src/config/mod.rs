//! Loads the configuration in two steps: raw, then resolved.
//!
//! ```text
//! file, environment, flags
//!   ─► raw         key → (value, origin)                    refuses unknown keys
//!   ─► resolved    defaults, types, checks across keys      refuses invalid values and conflicts
//!   ─► engine::DatabaseOptions, one for each database
//! ```
//!
//! Loading reports every problem with its origin and a hint. This module reads neither the environment nor files
//! itself: the caller passes them in as [`Sources`]. Each key is declared in [`keys`].
//!
//! Left out: reloading. A changed file takes effect at the next start.

mod backup;
mod checks;
mod cluster;
pub mod keys;
mod mirror;
pub(crate) mod new_path;
mod raw;
mod resolved;
mod sections;
mod server;
mod show;
mod typed;
pub(crate) mod units;

use std::fmt;

use syncline_base::error::Error;

pub(crate) use mirror::real_path;
pub use raw::Sources;
pub(crate) use raw::{Flag, RawConfig, is_managed_preset, source_path};
pub use resolved::Config;
pub use sections::{Auth, Database};
pub(crate) use sections::{ListenAddress, Tls};
pub(crate) use server::server_place;
pub use show::reference;

/// Everything that is wrong with a configuration; never empty.
#[derive(Debug)]
pub struct Problems(pub Vec<Error>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, error) in self.0.iter().enumerate() {
            let end = if i + 1 == self.0.len() { "" } else { "\n" };
            write!(f, "error: {} ({})", error.message(), error.code())?;
            write!(f, "\n  hint: {}{end}", error.hint_text())?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}

impl Config {
    /// Both steps: reads the sources, resolves every default, and checks how the keys relate.
    pub fn load(sources: &Sources<'_>) -> Result<Config, Problems> {
        Config::checked(sources, false, checks::node)
    }

    /// The same for a command that serves no rows, to which `tls.mode = "external"` only permits plain links.
    pub(crate) fn load_for_command(sources: &Sources<'_>) -> Result<Config, Problems> {
        Config::checked(sources, false, checks::relations)
    }

    /// The same for `run`, under which a cluster has every mirror.
    pub(crate) fn load_for_run(sources: &Sources<'_>) -> Result<Config, Problems> {
        Config::checked(sources, true, checks::relations)
    }

    /// What [`load_for_command`](Self::load_for_command) leaves out, for a command that does serve rows.
    pub(crate) fn ensure_may_serve(&self) -> Result<(), Problems> {
        checks::unguarded_proxy(self).map_or(Ok(()), |error| Err(Problems(vec![error])))
    }

    /// The same for a gateway, which has no databases.
    pub fn load_gateway(sources: &Sources<'_>) -> Result<Config, Problems> {
        Config::checked(sources, false, checks::gateway)
    }

    fn checked(
        sources: &Sources<'_>,
        is_for_run: bool,
        relations: fn(&Config) -> Vec<Error>,
    ) -> Result<Config, Problems> {
        let mut problems = Vec::new();
        let mut written = RawConfig::merge(sources, &mut problems);
        written.is_for_run = is_for_run;
        resolved::fill_defaults(&mut written, &sources.host);
        problems.extend(checks::policy(&written));
        let config = resolved::resolve(written, &mut problems);
        problems.extend(relations(&config));
        if problems.is_empty() { Ok(config) } else { Err(Problems(problems)) }
    }
}

#[cfg(test)]
mod tests;
