//! A leader and its followers, as processes that are killed, paused and wiped.

mod flights;
mod histories;
mod lost_disk;
