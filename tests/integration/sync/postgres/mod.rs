//! The commands on PostgreSQL.

mod pooled;
#[allow(dead_code, reason = "the tests of `sync` use the rest")]
#[path = "../../../../crates/sync/tests/integration/sync/postgres/side.rs"]
mod side;
