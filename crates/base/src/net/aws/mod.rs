//! Credentials and signatures for requests to AWS.
//!
//! With the feature `aws`, a library looks for credentials in the order that AWS's own tools use. Without it, only the
//! environment's variables count.

#[cfg(feature = "aws")]
mod chain;
mod credentials;
mod signature;

#[cfg(feature = "cloud")]
pub use credentials::profile_region;
pub use credentials::{AccessKey, Credentials, variable};
