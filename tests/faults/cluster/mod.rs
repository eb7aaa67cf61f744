//! Clusters of processes that lose their leader.

mod failover;
mod reads;
mod sickness;
mod tenants;
mod transactions;
