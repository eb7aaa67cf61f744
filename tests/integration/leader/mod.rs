//! A leader and its followers, as processes that are joined by hand.

mod commands;
mod copy_file;
mod corruption;
mod first_copy;
mod health;
mod held;
mod level;
mod older_releases;
mod operators;
mod proxy;
mod replays;
mod scenarios;
mod short_log;
