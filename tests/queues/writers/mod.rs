//! Many writers over real stores. `tests/merge` checks the rules themselves.

mod faults;
mod group;
mod outcomes;
mod processes;
mod schema;

pub use faults::the_stream_repeats_loses_and_expires;
