//! Clusters of real programs.

mod failover;
mod faults;
mod members;
mod operating;
mod voters;
