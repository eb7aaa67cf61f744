//! The copy's side of a mirror: writes what [`watch`](super::watch) has read in an application's file.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`plan`] | the schema that copies get for the source's, and what it leaves out |
//! | [`migrate`], [`alteration`] | the steps from the copy's schema to that one |
//! | [`rows`] | puts and deletes rows by key |
//! | [`notes`], [`catalogue`], [`sync_state`] | what the copies record about the source besides rows and schema |
//! | [`original`], [`ending`] | makes a copy the application's file again, or an ordinary database |
//! | [`restored_notes`] | the notes after `restore --into` |
//! | [`unit`](mod@unit) | the transaction around it all: a commit, or a fill |
//!
//! The connection is in follow mode, so triggers, foreign keys and CHECKs are off. The ordinary capture supplies
//! before-images, digest and chain.

mod alteration;
pub(super) mod catalogue;
mod ending;
pub(super) mod invalid_text;
pub(super) mod migrate;
pub(super) mod notes;
pub(super) mod original;
pub(super) mod plan;
mod restored_notes;
pub(super) mod rows;
pub(super) mod sync_state;
mod unit;
