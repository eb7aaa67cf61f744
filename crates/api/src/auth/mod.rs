//! Authentication, authorization and the audit log.
//!
//! | module | does |
//! | --- | --- |
//! | [`guard`] | checks `Host` and `Origin`, and turns a token into a principal |
//! | [`tokens`], [`jwt`] | verify a token against a file of hashes, or by its signature |
//! | [`token_file`] | edits that file for `syncline token` |
//! | [`principal`], [`grants`] | hold a caller's identity and its scopes on each database |
//! | [`failures`] | limits the rate of failed logins and of audited denials |
//! | [`audit`], [`audit_file`] | record logins, denials and operators' decisions |
//!
//! The scope that a request needs stands in [`routes`](super::http::routes); the engine authorizes SQL.

pub(super) mod audit;
mod audit_file;
mod failures;
pub(super) mod grants;
pub(super) mod guard;
pub(super) mod jwt;
pub(super) mod principal;
pub(super) mod token_file;
pub(super) mod tokens;
