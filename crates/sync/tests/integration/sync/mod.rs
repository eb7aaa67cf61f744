//! `diff` and `sync` as functions, and the endpoints that they read and write.

mod engines;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
mod related;
