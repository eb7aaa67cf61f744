//! Clusters of processes that lose their leader.

mod failover;
mod sickness;
mod tenants;
mod transactions;
