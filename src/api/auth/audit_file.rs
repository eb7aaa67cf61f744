//! The file of the audit log, and the thread that writes it.
//!
//! ```text
//! line ──▶ 1,024 may wait ──▶ thread ──▶ FILE ── beyond 64 MiB ──▶ FILE.1 … FILE.4
//!            ╰─ no room: it stays out, which the log says, and the next line that comes in
//! ```
//!
//! A disk may hang, and those who have something to write down are all that a node has: the threads that answer, and
//! the one that writes a database. So none of them waits for the file. Nothing is lost by that: whatever belongs here is
//! in the log, too.
//!
//! Left out: a sync to the disk. What a machine did just before it lost its power may be missing.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{mpsc, oneshot};

/// Lines that may wait.
const WAITING: usize = 1024;
/// A larger file is put aside.
const LARGEST: u64 = 64 << 20;
/// One that could not be put aside grows by so much until that is tried again.
const AGAIN: u64 = 1 << 20;
/// So many are kept aside.
const ASIDE: u32 = 4;

/// What the thread is to do.
#[derive(Debug)]
enum Order {
    Append(String),
    Reopen,
    /// Say that everything before this was done.
    Flush(oneshot::Sender<()>),
}

/// A file that is appended to. Its thread ends with it.
#[derive(Debug)]
pub(crate) struct AuditFile {
    orders: mpsc::Sender<Order>,
    /// Lines are missing since the last one.
    lacks: Arc<AtomicBool>,
}

impl AuditFile {
    /// Opens it, or begins it.
    pub fn open(path: &Path) -> io::Result<AuditFile> {
        let (orders, ordered) = mpsc::channel(WAITING);
        let lacks = Arc::new(AtomicBool::new(false));
        let scribe = Scribe { path: path.to_owned(), open: open(path)?, lacks: lacks.clone() };
        let work = move || scribe.work(ordered);
        std::thread::Builder::new().name("syncline-audit".into()).spawn(work)?;
        Ok(AuditFile { orders, lacks })
    }

    /// Appends a line when its turn comes, and before it what `missing` gives if others stayed out.
    pub fn append(&self, mut line: String, missing: impl FnOnce() -> String) {
        let lacked = self.lacks.swap(false, Ordering::Relaxed);
        if lacked {
            line.insert_str(0, &missing());
        }
        if self.orders.try_send(Order::Append(line)).is_err() {
            self.lacks.store(true, Ordering::Relaxed);
            if !lacked {
                tracing::error!(
                    "the audit log's file takes nothing: what follows is in this log alone"
                );
            }
        }
    }

    /// Opens it again: another program may have moved it away.
    pub fn reopen(&self) {
        if self.orders.try_send(Order::Reopen).is_err() {
            tracing::error!("the audit log's file takes nothing, and is not opened again");
        }
    }

    /// Waits until everything is written that was appended.
    pub async fn flush(&self) {
        let (done, all) = oneshot::channel();
        if self.orders.send(Order::Flush(done)).await.is_ok() {
            let _ = all.await;
        }
    }
}

/// The thread that writes.
struct Scribe {
    path: PathBuf,
    open: Open,
    lacks: Arc<AtomicBool>,
}

struct Open {
    file: File,
    length: u64,
    /// When it is so long, it is put aside.
    most: u64,
}

impl Scribe {
    fn work(mut self, mut ordered: mpsc::Receiver<Order>) {
        while let Some(order) = ordered.blocking_recv() {
            match order {
                Order::Append(line) => self.append(&line),
                Order::Reopen => self.reopen(),
                Order::Flush(done) => drop(done.send(())),
            }
        }
    }

    fn append(&mut self, line: &str) {
        if self.open.length >= self.open.most {
            match self.put_aside() {
                Ok(anew) => self.open = anew,
                Err(error) => {
                    self.open.most = self.open.length + AGAIN;
                    tracing::error!(%error, file = %self.path.display(), "the audit log is large and cannot be put aside: it grows");
                }
            }
        }
        self.open.length += line.len() as u64;
        if let Err(error) = self.open.file.write_all(line.as_bytes()) {
            self.lacks.store(true, Ordering::Relaxed);
            tracing::error!(%error, file = %self.path.display(), "the audit log cannot be written");
        }
    }

    fn reopen(&mut self) {
        match open(&self.path) {
            Ok(anew) => self.open = anew,
            Err(error) => tracing::error!(%error, "the audit log cannot be opened again"),
        }
    }

    /// Begins anew beside the old one.
    fn put_aside(&self) -> io::Result<Open> {
        // Not further than to the first free name: a file that stays would push the others out with each attempt.
        let free = (1..ASIDE).find(|n| !self.aside(*n).exists()).unwrap_or(ASIDE);
        for n in (1..free).rev() {
            std::fs::rename(self.aside(n), self.aside(n + 1))?;
        }
        match std::fs::rename(&self.path, self.aside(1)) {
            // It was put aside, and could not be begun anew.
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => open(&self.path),
        }
    }

    fn aside(&self, n: u32) -> PathBuf {
        PathBuf::from(format!("{}.{n}", self.path.display()))
    }
}

fn open(path: &Path) -> io::Result<Open> {
    // It may lie in the data directory, which the first start makes later.
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let length = file.metadata()?.len();
    Ok(Open { file, length, most: LARGEST })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
    use std::time::Duration;

    use super::*;

    fn say(file: &AuditFile, line: &str) {
        file.append(format!("{line}\n"), || "missing\n".to_owned());
    }

    #[tokio::test]
    async fn a_large_file_is_put_aside_and_the_last_ones_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        for n in 0..u64::from(ASIDE) + 2 {
            File::create(&path).unwrap().set_len(LARGEST + n).unwrap();
            let file = AuditFile::open(&path).unwrap();
            say(&file, "a");
            file.flush().await;
            assert_eq!(std::fs::read_to_string(&path).unwrap(), "a\n");
        }
        let aside = |n: u32| std::fs::metadata(directory.path().join(format!("audit.jsonl.{n}")));
        assert_eq!(aside(1).unwrap().len(), LARGEST + 5);
        assert_eq!(aside(ASIDE).unwrap().len(), LARGEST + 2);
        assert!(aside(ASIDE + 1).is_err());
    }

    /// Whoever owns the folder owns the names in it: the file is the node's, and cannot be put aside. Nothing was
    /// written down from then on.
    #[tokio::test]
    async fn a_file_that_cannot_be_put_aside_grows() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        File::create(&path).unwrap().set_len(LARGEST).unwrap();
        // A file takes the place of no folder, whoever asks.
        for n in 1..=ASIDE {
            let taken = directory.path().join(format!("audit.jsonl.{n}"));
            std::fs::create_dir_all(taken.join("full")).unwrap();
        }
        let file = AuditFile::open(&path).unwrap();
        say(&file, "a");
        say(&file, "b");
        file.flush().await;
        let (mut text, mut written) = (String::new(), File::open(&path).unwrap());
        written.seek(SeekFrom::Start(LARGEST)).unwrap();
        written.read_to_string(&mut text).unwrap();
        assert_eq!(text, "a\nb\n");
    }

    /// The disk of the log hung, and with it everybody who had something to write down: the writer of a database, too.
    #[test]
    fn a_disk_that_hangs_keeps_nobody_waiting() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let disk = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let file = Arc::new(AuditFile::open(&path).unwrap());
        let (said, all) = std::sync::mpsc::channel();
        let (teller, long) = (file.clone(), "a".repeat(100));
        std::thread::spawn(move || {
            (0..3 * WAITING).for_each(|_| say(&teller, &long));
            said.send(()).unwrap();
        });
        all.recv_timeout(Duration::from_secs(20)).expect("nobody waits");

        let mut lines = BufReader::new(disk).lines().map(Result::unwrap);
        assert_eq!(lines.by_ref().take(WAITING).count(), WAITING, "it goes on");
        say(&file, "last");
        let rest: Vec<String> = lines.take_while(|line| line != "last").collect();
        // A slow thread may have fallen behind before that, too, and said so there.
        assert_eq!(rest.last().map(String::as_str), Some("missing"));
    }
}
