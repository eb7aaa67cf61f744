//! What the preload shim makes possible: links that can be cut in one direction, and power loss.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread;
use std::time::Duration;

use super::back_off;

/// The connections that one node opens to another. While it is cut they are silent, and afterwards deliver what was
/// sent meanwhile, as TCP does.
pub struct Link {
    pub port: u16,
    pub is_cut: AtomicBool,
    /// Chunks that it has carried.
    pub messages: AtomicUsize,
    /// While set, its connections share 1 Mbit/s each way, and a round trip takes 150 ms.
    pub is_thin: AtomicBool,
    /// While set, the server's answers announce no capabilities, like those of release 0.3.0.
    pub hides_capabilities: AtomicBool,
    wires: [Mutex<()>; 2],
}

impl Link {
    /// Its threads end with the test's process.
    pub fn to(server: SocketAddr) -> Arc<Link> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = Arc::new(Link {
            port: listener.local_addr().unwrap().port(),
            is_cut: false.into(),
            messages: 0.into(),
            is_thin: false.into(),
            hides_capabilities: false.into(),
            wires: Default::default(),
        });
        let shared = link.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (Ok(server), link) = (TcpStream::connect(server), shared.clone()) else {
                    continue;
                };
                thread::spawn(move || {
                    thread::scope(|scope| {
                        scope.spawn(|| link.copy(&client, &server, &link.wires[0]));
                        link.copy(&server, &client, &link.wires[1]);
                    })
                });
            }
        });
        link
    }

    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream, wire: &Mutex<()>) {
        let (mut buffer, _) = ([0; 16 << 10], to.set_nodelay(true));
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            while self.is_cut.load(Ordering::SeqCst) {
                back_off();
            }
            if self.is_thin.load(Ordering::SeqCst) {
                for packet in buffer[..length].chunks(1500) {
                    let sending = wire.lock().unwrap();
                    thread::sleep(Duration::from_micros(8 * packet.len() as u64));
                    drop(sending);
                    // Lets a waiting connection go next.
                    thread::sleep(Duration::from_micros(200));
                }
                // The delay overlaps with sending, except for the last bytes of a message.
                if length < buffer.len() {
                    thread::sleep(Duration::from_millis(75));
                }
            }
            if self.hides_capabilities.load(Ordering::SeqCst) {
                const FIELD: &[u8] = b"capabilities";
                let found = buffer[..length].windows(FIELD.len()).position(|it| it == FIELD);
                if let Some(start) = found {
                    buffer[start] = b'_';
                }
            }
            self.messages.fetch_add(1, Ordering::SeqCst);
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    }
}

/// Undoes the writes that a killed node had not synced. Returns how many of them were in write-ahead logs.
pub fn forget_unsynced(folder: &Path) -> usize {
    let placed = fs::read_dir(folder.join("databases")).into_iter().flatten();
    // A folder that was being deleted lacks some of its files.
    let kept =
        placed.flatten().filter(|it| !it.file_name().to_string_lossy().starts_with(".deleted-"));
    let mut undone = kept.map(|copy| forget_unsynced(&copy.path())).sum();
    for kept in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let Some(path) = kept.to_str().unwrap().strip_suffix(".unsynced") else { continue };
        let (bytes, file, mut writes) =
            (fs::read(&kept).unwrap(), File::options().write(true).open(path).unwrap(), Vec::new());
        let mut rest = &bytes[..];
        while let Some((head, tail)) = rest.split_first_chunk::<24>()
            && let [offset, size, length] =
                [0, 1, 2].map(|i| u64::from_ne_bytes(head.as_chunks().0[i]))
            && let Some((old, tail)) = tail.split_at_checked(length as usize)
        {
            writes.push((offset, size, old));
            rest = tail;
        }
        for (offset, size, old) in writes.into_iter().rev() {
            file.write_all_at(old, offset).and_then(|()| file.set_len(size)).unwrap();
            undone += usize::from(path.ends_with("-wal"));
        }
        fs::remove_file(kept).unwrap();
    }
    undone
}
