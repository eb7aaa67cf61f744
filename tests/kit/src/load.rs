//! Clients that run beside the faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Sets the flag when its scope ends, also by a panic.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Each client calls `step(client, turn)` again and again, until `faults` returns or panics.
pub fn under_load(clients: usize, step: impl Fn(usize, usize) + Sync, faults: impl FnOnce()) {
    let (stop, step) = (&AtomicBool::new(false), &step);
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        for client in 0..clients {
            let turns = (0..).take_while(|_| !stop.load(Ordering::SeqCst));
            scope.spawn(move || turns.for_each(|turn| step(client, turn)));
        }
        faults();
    });
}
