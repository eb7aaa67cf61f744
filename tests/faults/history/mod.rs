//! Records what clients were told, and checks it.

mod linearizable;
pub mod recorder;
