//! Many writers with faults in their queue, clocks and processes.

mod processes;
pub mod stream;
