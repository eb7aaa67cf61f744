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

pub use activity::Activity;
pub use address::{ServerAddress, socket_path};
pub use cancel::cancel_statement;
pub use connect::ConnectError;
pub use place::PostgresPlace;
pub use pooler::is_session_shared;
pub use reason::{DriverResult, FailureCause, error_text, is_statement_error, state};
pub use session::{PostgresSession, SessionErrors};
pub use settings::SessionSettings;
pub use tls::untrusted;
