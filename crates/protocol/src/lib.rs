//! The decisions of replication, as functions from values to values. Nothing here has a socket, a file or a clock, so
//! the simulations in `tests/` run this code as it is. The four folders do not name each other.
//!
//! | folder | decides | among others in |
//! | --- | --- | --- |
//! | [`order`] | who may lead, and whose history counts | `grant`, `promotion`, `succession` |
//! | [`acknowledge`] | whether a write is on enough nodes | `decision` |
//! | [`merge`] | which of two writers' transactions wins, and what becomes of the other | `apply`, `judge` |
//! | [`heal`] | where two histories part, and how to repair a copy | `ladder` |

pub mod acknowledge;
pub mod heal;
pub mod merge;
pub mod order;

#[cfg(test)]
mod tests;
