//! The file of the audit log, and the thread that writes it.
//!
//! ```text
//! line ──▶ 1,024 may wait ──▶ thread ──▶ FILE ── beyond 64 MiB ──▶ FILE.1 … FILE.4
//!            ╰─ no room: it stays out, which the log says, and the next line that comes in
//! ```
//!
//! A disk may hang, and events come from the request threads and the database's writer, so none of them waits for the
//! file. Every event is also in the node's log.
//!
//! Left out: syncing. The last events before a power failure may be missing.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use syncline_base::background::Background;
use tokio::sync::{mpsc, oneshot};

const QUEUED_LINES: usize = 1024;
const ROTATE_BYTES: u64 = 64 << 20;
/// After a failed rotation, the file grows by this much before the next attempt.
const RETRY_ROTATE_BYTES: u64 = 1 << 20;
const ROTATED_FILES: u32 = 4;

#[derive(Debug)]
enum AuditCommand {
    Append(String),
    Reopen,
    /// Replies once all earlier commands are done.
    Flush(oneshot::Sender<()>),
}

/// A file that is appended to. Its thread ends with it.
#[derive(Debug)]
pub(crate) struct AuditFile {
    commands: mpsc::Sender<AuditCommand>,
    /// Lines are missing since the last one.
    has_gap: Arc<AtomicBool>,
}

impl AuditFile {
    pub fn open(path: &Path) -> io::Result<AuditFile> {
        let (commands, queue) = mpsc::channel(QUEUED_LINES);
        let has_gap = Arc::new(AtomicBool::new(false));
        let writer =
            AuditWriter { path: path.to_owned(), open: open(path)?, has_gap: has_gap.clone() };
        Background::spawn("syncline-audit", move |_| writer.work(queue))?.detach();
        Ok(AuditFile { commands, has_gap })
    }

    /// Queues a line, preceded by `missing()` if earlier lines were dropped.
    pub fn append(&self, mut line: String, missing: impl FnOnce() -> String) {
        let had_gap = self.has_gap.swap(false, Ordering::Relaxed);
        if had_gap {
            line.insert_str(0, &missing());
        }
        if self.commands.try_send(AuditCommand::Append(line)).is_err() {
            self.has_gap.store(true, Ordering::Relaxed);
            if !had_gap {
                tracing::error!(
                    "writes to the audit log file are blocked: further entries appear only in this log"
                );
            }
        }
    }

    /// Opens it again: another program may have moved it away.
    pub fn reopen(&self) {
        if self.commands.try_send(AuditCommand::Reopen).is_err() {
            tracing::error!("writes to the audit log file are blocked, so it is not reopened");
        }
    }

    /// Waits until everything is written that was appended.
    pub async fn flush(&self) {
        let (done, all) = oneshot::channel();
        if self.commands.send(AuditCommand::Flush(done)).await.is_ok() {
            let _ = all.await;
        }
    }
}

struct AuditWriter {
    path: PathBuf,
    open: CurrentFile,
    has_gap: Arc<AtomicBool>,
}

struct CurrentFile {
    file: File,
    length: u64,
    rotate_at: u64,
}

impl AuditWriter {
    fn work(mut self, mut queue: mpsc::Receiver<AuditCommand>) {
        while let Some(order) = queue.blocking_recv() {
            match order {
                AuditCommand::Append(line) => self.append(&line),
                AuditCommand::Reopen => self.reopen(),
                AuditCommand::Flush(done) => drop(done.send(())),
            }
        }
    }

    fn append(&mut self, line: &str) {
        if self.open.length >= self.open.rotate_at {
            match self.rotate() {
                Ok(anew) => self.open = anew,
                Err(error) => {
                    self.open.rotate_at = self.open.length + RETRY_ROTATE_BYTES;
                    tracing::error!(%error, file = %self.path.display(), "the audit log cannot be rotated, and keeps growing");
                }
            }
        }
        self.open.length += line.len() as u64;
        if let Err(error) = self.open.file.write_all(line.as_bytes()) {
            self.has_gap.store(true, Ordering::Relaxed);
            tracing::error!(%error, file = %self.path.display(), "the audit log cannot be written");
        }
    }

    fn reopen(&mut self) {
        match open(&self.path) {
            Ok(anew) => self.open = anew,
            Err(error) => tracing::error!(%error, "the audit log cannot be opened again"),
        }
    }

    fn rotate(&self) -> io::Result<CurrentFile> {
        // Shift only up to the first free name, or repeated failures would push all old files out.
        let free =
            (1..ROTATED_FILES).find(|n| !self.rotated_path(*n).exists()).unwrap_or(ROTATED_FILES);
        for n in (1..free).rev() {
            std::fs::rename(self.rotated_path(n), self.rotated_path(n + 1))?;
        }
        match std::fs::rename(&self.path, self.rotated_path(1)) {
            // `NotFound`: an earlier attempt renamed the file but could not create the new one.
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => open(&self.path),
        }
    }

    fn rotated_path(&self, n: u32) -> PathBuf {
        PathBuf::from(format!("{}.{n}", self.path.display()))
    }
}

fn open(path: &Path) -> io::Result<CurrentFile> {
    // It may lie in the data directory, which the first start makes later.
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let length = file.metadata()?.len();
    Ok(CurrentFile { file, length, rotate_at: ROTATE_BYTES })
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
        for n in 0..u64::from(ROTATED_FILES) + 2 {
            File::create(&path).unwrap().set_len(ROTATE_BYTES + n).unwrap();
            let file = AuditFile::open(&path).unwrap();
            say(&file, "a");
            file.flush().await;
            assert_eq!(std::fs::read_to_string(&path).unwrap(), "a\n");
        }
        let aside = |n: u32| std::fs::metadata(directory.path().join(format!("audit.jsonl.{n}")));
        assert_eq!(aside(1).unwrap().len(), ROTATE_BYTES + 5);
        assert_eq!(aside(ROTATED_FILES).unwrap().len(), ROTATE_BYTES + 2);
        assert!(aside(ROTATED_FILES + 1).is_err());
    }

    /// The node may own the file but not its folder, so that rotation fails. Events must still be
    /// recorded.
    #[tokio::test]
    async fn a_file_that_cannot_be_put_aside_grows() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        File::create(&path).unwrap().set_len(ROTATE_BYTES).unwrap();
        // Not even root can rename a file over a folder.
        for n in 1..=ROTATED_FILES {
            let taken = directory.path().join(format!("audit.jsonl.{n}"));
            std::fs::create_dir_all(taken.join("full")).unwrap();
        }
        let file = AuditFile::open(&path).unwrap();
        say(&file, "a");
        say(&file, "b");
        file.flush().await;
        let (mut text, mut written) = (String::new(), File::open(&path).unwrap());
        written.seek(SeekFrom::Start(ROTATE_BYTES)).unwrap();
        written.read_to_string(&mut text).unwrap();
        assert_eq!(text, "a\nb\n");
    }

    /// A hanging disk must not block the threads that record events, such as a database's writer.
    #[test]
    fn a_disk_that_hangs_delays_no_other_client() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let disk = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let file = Arc::new(AuditFile::open(&path).unwrap());
        let (said, all) = std::sync::mpsc::channel();
        let teller = file.clone();
        let last = 3 * QUEUED_LINES;
        std::thread::spawn(move || {
            (0..last).for_each(|number| say(&teller, &format!("{number:0100}")));
            said.send(()).unwrap();
        });
        all.recv_timeout(Duration::from_secs(20)).expect("no request waits");

        let mut rest = BufReader::new(disk).lines().map(Result::unwrap);
        let mut lines: Vec<String> = rest.by_ref().take(QUEUED_LINES).collect();
        say(&file, &last.to_string());
        lines.extend(rest.take_while(|line| line.parse() != Ok(last)));
        lines.push(last.to_string());

        // Where lines are dropped depends on when the file's thread ran. Each such place is marked, and no other.
        let mut expected = 0;
        let mut is_marked = false;
        for line in &lines {
            let Ok(number) = line.parse::<usize>() else {
                assert_eq!(line, "missing");
                is_marked = true;
                continue;
            };
            assert_eq!(is_marked, number != expected, "before line {number}");
            expected = number + 1;
            is_marked = false;
        }
        assert!(lines.iter().any(|line| line == "missing"), "the pipe and the queue hold fewer");
    }
}
