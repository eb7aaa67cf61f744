//! The library on disks that fail or lose power.

mod failing_disk;
mod power_loss;
