//! PostgreSQL as an endpoint.

mod filters;
mod reading;
mod side;
mod writing;
