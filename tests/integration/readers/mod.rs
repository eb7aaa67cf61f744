//! A writer and its readers as processes, stopped and replaced.

mod drained_node;
mod one_writer;
mod removed_index;
