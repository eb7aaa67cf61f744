//! A leader and its followers, as processes that are killed, paused and wiped.

mod flights;
