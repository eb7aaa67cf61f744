//! Datacenters that are joined by a queue.

mod operating;
mod security;
