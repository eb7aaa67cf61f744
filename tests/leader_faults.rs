//! A leader and its followers, as real programs that are killed, paused and wiped: joined by hand, and `managed`
//! in a cluster.
//!
//! `SYNCLINE_LONG=1` runs the full counts. `SYNCLINE_SEED` repeats the choice of faults, but not their timing.

mod cluster;

mod leader_faults {
    mod client;
    mod first_copy;
    mod flights;
    mod group;
    mod histories;
    mod linearizable;
    mod lost_disk;
    mod managed;
    mod recorder;
    mod relay;
    mod replays;
    mod running;
}
