//! Finds out whether the database file was written after its WAL was removed.
//!
//! If not, the frames of that WAL and the next show every change, and reopening the file needs no scan. An application
//! closes its file when it stops, and a large file's last commits must not wait for a scan then.
//!
//! Timestamps cannot tell: a close checkpoints and removes the WAL within one tick. Events of inotify have an order.

#[cfg(target_os = "linux")]
pub(super) use linux::RemovalWatch;
#[cfg(not(target_os = "linux"))]
pub(super) use other::RemovalWatch;

#[cfg(target_os = "linux")]
mod linux {
    use std::mem::MaybeUninit;
    use std::os::fd::OwnedFd;
    use std::path::Path;

    use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
    use rustix::io::Errno;

    use crate::disk::beside;

    pub struct RemovalWatch {
        events: OwnedFd,
        /// None unless both files are watched.
        wal: Option<i32>,
        is_wal_latest: bool,
    }

    impl RemovalWatch {
        /// None if the system's limit is reached.
        pub fn new() -> Option<RemovalWatch> {
            let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
            Some(RemovalWatch { events, wal: None, is_wal_latest: false })
        }

        /// Call it while a connection keeps the WAL at its path.
        pub fn watch(&mut self, database: &Path) {
            let changes = WatchFlags::MODIFY | WatchFlags::ATTRIB;
            let watch = |path: &Path, flags| inotify::add_watch(&self.events, path, flags).ok();
            // A removal changes the count of links, which is an attribute.
            self.wal = watch(database, changes)
                .and_then(|_| watch(&beside(database, "-wal"), WatchFlags::ATTRIB));
            self.read_events();
            self.is_wal_latest = false;
        }

        /// The caller must know that the watched WAL has been removed.
        pub fn is_file_unchanged(&mut self) -> bool {
            self.read_events();
            self.is_wal_latest
        }

        /// Call it now and then. A queue that overflows costs a scan.
        pub fn read_events(&mut self) {
            let mut buffer = [MaybeUninit::uninit(); 1024];
            let mut reader = inotify::Reader::new(&self.events, &mut buffer);
            loop {
                match reader.next() {
                    Ok(event) if Some(event.wd()) == self.wal => {
                        self.is_wal_latest |= event.events().contains(ReadFlags::ATTRIB);
                    }
                    Ok(_) => self.is_wal_latest = false,
                    Err(error) => {
                        self.is_wal_latest &= error == Errno::AGAIN;
                        return;
                    }
                }
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    pub struct RemovalWatch;

    impl RemovalWatch {
        pub fn new() -> Option<RemovalWatch> {
            None
        }

        pub fn watch(&mut self, _: &std::path::Path) {}

        pub fn is_file_unchanged(&mut self) -> bool {
            false
        }

        pub fn read_events(&mut self) {}
    }
}
