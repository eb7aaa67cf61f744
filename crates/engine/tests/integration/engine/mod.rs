//! A writer and its readers.

mod callers;
mod demotion;
mod groups;
mod held;
mod overwritten;
mod promises;
mod reader_ahead;
mod readers;
mod reads;
mod receipts;
mod replaced_copies;
mod restored_at_start;
mod restores;
mod retries;
mod shared_syncs;
mod transactions;
mod trimming;
mod unflushed_at_stop;
mod unused_copy;
mod verify;
