//! What clients send, and what belongs to a client between its requests. Reads and writes both use it.
//!
//! | file | subject |
//! | --- | --- |
//! | `program` | statements with conditions, and their outcomes |
//! | `rebuilds` | the renames and table rebuilds in a program |
//! | `journal`, `snapshot` | what an open transaction has run, and the state that it has seen |
//! | `lost` | when a transaction that Syncline has rolled back is over for its client |
//! | `stream` | a client's settings and counters, apart from any connection |
//! | `stream_state` | the same, serialized for forwarding |
//! | `pragmas` | the PRAGMAs that the engine answers itself |
//! | `read_options` | the consistency that a read asks for |
//! | `rights` | what a caller's SQL may do |

pub(super) mod fence;
pub(super) mod journal;
pub(super) mod lost;
pub(super) mod pragmas;
pub(super) mod program;
pub(super) mod read_options;
mod rebuilds;
pub(super) mod rights;
pub(super) mod snapshot;
pub(super) mod stream;
pub(super) mod stream_state;
