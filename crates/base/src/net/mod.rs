//! Connecting to a server: its address, its certificate, and how a thread waits for it.
//!
//! ```text
//! any thread          client          runtime thread, one for all          server
//!    │── call ──────────▶│── request ──────────▶│── bytes ──────────────────▶│
//!    │   parked, bounded │◀───────── answer ────│◀───────────────────────────│
//! ```
//!
//! The client libraries are asynchronous. Their callers here are not, and may run inside a runtime of their own. So
//! one thread that no caller can block drives the connections, and the caller parks in [`wait`].
//!
//! Each kind of server has a module for its URL, its TLS and its errors. Errors are only classified here: the caller
//! adds codes and hints, because it knows the next step.
//!
//! `http_client` is the pool with which nodes and the command line send requests, and `aws` signs those to AWS.
//! `forward` passes a client's request to another node. It chooses the error codes itself, so that all routes agree.
//! `plain_link` says where a credential may go without TLS.

mod address;
pub mod aws;
#[cfg(any(feature = "kafka", feature = "mysql", feature = "nats", feature = "postgres"))]
mod client_certificate;
pub mod cluster_folder;
pub mod forward;
pub mod guarded;
mod host;
pub mod http;
pub mod http_client;
#[cfg(feature = "mysql")]
pub mod mysql;
mod peers;
pub mod plain_link;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod proxy;
pub mod rate;
mod redact;
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub mod silence;
pub mod stop;
mod trust;
mod url;
pub mod verification;
mod wait;

pub use address::Address;
#[cfg(any(feature = "kafka", feature = "mysql", feature = "nats", feature = "postgres"))]
pub use client_certificate::present_certificate;
pub use host::host_name;
pub use peers::Peers;
pub use redact::redact;
pub use trust::{Validity, crypto_provider, pem_problem};
pub use url::decoded;
pub use wait::{beside, block_on, spawn, wait};
pub use wait::{run_blocking, timer};
