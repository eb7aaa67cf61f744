//! A PostgreSQL server: its URL, its certificate, a session on it and its settings, and the causes of its errors.
//!
//! Left out: time limits and transactions, which differ between a store and an endpoint.

mod activity;
mod address;
mod cancel;
mod connect;
mod parameters;
mod password_file;
mod place;
mod pooler;
mod reason;
mod session;
mod settings;
mod tls;

pub(crate) use activity::Activity;
pub(crate) use address::{ServerAddress, socket_path};
pub(crate) use cancel::cancel_statement;
pub(crate) use connect::ConnectError;
pub use place::PostgresPlace;
pub(crate) use pooler::is_session_shared;
pub(crate) use reason::{DriverResult, FailureCause, error_text, is_statement_error, state};
pub(crate) use session::{PostgresSession, SessionErrors};
pub(crate) use settings::SessionSettings;
pub(crate) use tls::untrusted;
