//! A round that finds its changes by asking A, for a single run and for `--follow`.

pub(crate) mod dry_run;
mod guard;
mod look;
pub(crate) mod run;
