//! The library on disks that fail or lose power, and under clients that race.

mod failing_disk;
mod interleaved;
mod key_order;
mod power_loss;
