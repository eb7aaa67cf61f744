//! What databases with one leader offer beyond SQL: `locks` with fencing tokens, and `spanning` transactions over several
//! databases. Both keep their state in replicated tables, through `system_write`, so it survives a failover.
//!
//! The writer's thread checks those tables before each commit. That part is in `write::locks` and `write::prepared`.

pub(super) mod locks;
pub(super) mod spanning;
pub(super) mod system_write;
