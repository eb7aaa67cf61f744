//! SQL as applications bring it: the catalogue, large schemas, and statements that do not end.

mod catalogue;
mod many_tables;
mod time_limit;
