//! What the tests of all crates share: private servers, ports, seeds and waiting. It uses nothing of Syncline.

use std::path::{Path, PathBuf};

pub mod cutter;
mod isolation;
pub mod load;
pub mod mariadb;
pub mod pooler;
pub mod ports;
pub mod postgres;
pub mod random;
mod shim;
pub mod sql_text;
pub mod tier;
pub mod waiting;

pub use isolation::ran_in_own_process;
pub use random::Random;
pub use shim::SHIM;
pub use tier::{is_long, scenario_size, seed_asked_for, sized};
pub use waiting::{PATIENCE, back_off, expect_soon, retry, wait_until};

/// The path of a file of the repository.
pub fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().join(path)
}
