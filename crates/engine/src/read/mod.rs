//! Reads, on connections that cannot write. They work alike in every role.
//!
//! | file | subject |
//! | --- | --- |
//! | `pool` | connections and threads; decides where a read runs |
//! | `run` | one program on one connection |
//! | `transaction`, `slots` | a transaction that has only read so far; how many there may be |
//! | `position` | `syncline_position()`, from the same snapshot as the rows |
//! | `row_stream` | rows that leave while their statement runs |
//! | `handle` | the library's reads on the caller's thread |

pub(super) mod handle;
pub(super) mod pool;
mod position;
pub(super) mod row_stream;
mod run;
pub(super) mod slots;
pub(super) mod transaction;
