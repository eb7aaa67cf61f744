//! Clusters of processes, as an operator changes them.

mod members;
mod operating;
