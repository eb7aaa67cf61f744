//! A writer and its readers, as processes that are killed or have a failing disk.

mod failing_disk;
mod real_data;
