//! Gives B the schema that A's rows need.
//!
//! [`prepare`] pairs the tables for a sync, and has [`create`] add what B lacks. A large table is loaded [`bare`], and gets
//! its [`indexes`] afterwards. [`counters`] moves B's sequences.

pub(crate) mod bare;
pub(crate) mod counters;
pub(crate) mod create;
pub(crate) mod indexes;
pub(crate) mod prepare;
mod types;
