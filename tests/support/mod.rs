//! What the tests share. `tests/README.md` says which module is for what.

#![allow(dead_code, unused_imports, reason = "each test program uses a part of it")]

pub mod aws;
pub mod brokers;
pub mod client;
pub mod corruption;
pub mod files;
pub mod group;
pub mod hosted;
pub mod init;
pub mod liar;
pub mod links;
pub mod markdown;
pub mod nginx;
pub mod peers;
pub mod process;
pub mod program;
pub mod relay;
pub mod s3;
pub mod sickness;
pub mod tenants;
pub mod terminal;
pub mod thin_line;
pub mod tls;
pub mod trio;
pub mod voters;
pub mod writers;

#[path = "../../crates/api/tests/support/broken_node.rs"]
pub mod broken_node;
#[path = "../../crates/engine/tests/support/engine.rs"]
pub mod engine;
#[path = "../../crates/sync/tests/support/flights.rs"]
pub mod flights;
#[path = "../../crates/api/tests/support/http.rs"]
pub mod http;
#[cfg(feature = "postgres")]
#[path = "../../crates/engine/tests/support/on_postgres.rs"]
pub mod on_postgres;
#[path = "../../crates/engine/tests/support/pair.rs"]
pub mod pair;
#[path = "../../crates/api/tests/support/pipeline.rs"]
pub mod pipeline;
#[path = "../../crates/engine/tests/support/results.rs"]
pub mod results;
#[path = "../../crates/api/tests/support/socket.rs"]
pub mod socket;
#[path = "../../crates/engine/tests/support/world.rs"]
pub mod world;

pub use syncline_test_kit::*;

/// A backup location in `folder` that is empty, and takes no object until you remove it. An empty node does not start
/// beside one that it cannot list.
pub fn unwritable_location(folder: &std::path::Path) -> std::path::PathBuf {
    let location = folder.join("unwritable");
    std::os::unix::fs::symlink(folder.join("missing"), &location).unwrap();
    location
}
