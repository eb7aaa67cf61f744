//! What the tests of this crate share. The tests of the whole program include these files too.

#![allow(dead_code, reason = "each test program uses a part of it")]

pub mod flights;

pub use syncline_test_kit::*;
