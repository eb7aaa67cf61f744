//! What every other crate of Syncline uses: errors and their codes, values and commits, connections to servers, and
//! SQLite itself, which `build.rs` compiles with our patches. Start with [`change`].

pub mod background;
pub mod backoff;
pub mod buffers;
pub mod change;
pub mod codes;
pub mod error;
pub mod finding;
pub mod functions;
pub mod max_delete;
mod mutex;
pub mod net;
pub mod pacing;
pub mod progress;
pub mod quantity;
pub mod quoting;
pub mod reloading;
pub mod runtime;
pub mod spelling;
pub mod sqlite_format;
pub mod test_hooks;
pub mod uptime;
pub mod wire_error;

pub use mutex::lock;
