//! PostgreSQL as an endpoint.

mod cancelling;
mod filters;
mod reading;
mod side;
mod writing;
