//! PostgreSQL as an endpoint.

mod cancelling;
mod filters;
mod pooled;
mod reading;
mod side;
mod writing;
