//! What the tests of this crate share. The tests of the whole program include these files too.

#![allow(dead_code, reason = "each test program uses a part of it")]

pub mod engine;
pub mod on_postgres;
pub mod pair;
pub mod results;
pub mod world;

pub use syncline_test_kit::*;
