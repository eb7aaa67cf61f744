//! The library beside nodes that run as processes.

mod concurrent;
mod full_disk;
mod key_order;
