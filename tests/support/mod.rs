//! What the tests share. `tests/README.md` says which module is for what.

#![allow(dead_code, unused_imports, reason = "each test program uses a part of it")]

pub mod aws;
pub mod broken_node;
pub mod brokers;
pub mod client;
pub mod corruption;
pub mod cutter;
pub mod engine;
pub mod files;
pub mod group;
pub mod hosted;
pub mod http;
pub mod init;
mod isolation;
pub mod liar;
pub mod links;
pub mod load;
pub mod markdown;
pub mod nginx;
#[cfg(feature = "postgres")]
pub mod on_postgres;
pub mod pair;
pub mod peers;
pub mod pipeline;
pub mod process;
pub mod program;
pub mod relay;
pub mod s3;
mod shim;
pub mod sickness;
pub mod socket;
pub mod tenants;
pub mod terminal;
pub mod thin_line;
pub mod tls;
pub mod trio;
pub mod voters;
pub mod world;
pub mod writers;

pub use isolation::ran_in_own_process;
pub use random::Random;
pub use shim::SHIM;
pub use syncline_test_kit::{mariadb, pooler, ports, postgres, random, repository, tier, waiting};
pub use tier::{is_long, scenario_size, seed_asked_for, sized};
pub use waiting::{PATIENCE, back_off, expect_soon, retry, wait_until};
