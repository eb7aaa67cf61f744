//! Secrets and certificates that are read again when their files change.
//!
//! One thread checks every watched file twice a second, so that no request waits for a file system. It follows symbolic
//! links at each check: Kubernetes replaces the files of a volume by pointing the link `..data` at another folder.
//!
//! An unusable file is logged, and the previous value stays. It is retried at every check even if it is unchanged,
//! because the cause may lie elsewhere: in its folder's permissions, or in the other file of a pair.
//!
//! Left out: notifications from the kernel, which miss network file systems and links that are replaced.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Once, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant, SystemTime};

use crate::codes;
use crate::error::{Error, Result};

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// How often the same failure is reported again.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// Metadata that changes when a file does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
    /// When its mode or its owner changed, too.
    changed: (i64, i64),
    length: u64,
    inode: u64,
}

impl Stamp {
    fn of(file: &Path) -> Option<Stamp> {
        use std::os::unix::fs::MetadataExt;
        let data = std::fs::metadata(file).ok()?;
        let changed = (data.ctime(), data.ctime_nsec());
        let (length, inode) = (data.len(), data.ino());
        Some(Stamp { modified: data.modified().ok(), changed, length, inode })
    }
}

/// Files, and their state when they were last read.
#[derive(Debug, Clone)]
pub struct WatchedFiles {
    paths: Vec<PathBuf>,
    stamps: Vec<Option<Stamp>>,
    /// When the current failure was last reported.
    failed: Option<Instant>,
}

impl WatchedFiles {
    /// Call this before reading the files, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> WatchedFiles {
        let stamps = paths.iter().map(|path| Stamp::of(path)).collect();
        WatchedFiles { paths, stamps, failed: None }
    }

    /// Calls `read` if a file changed or the last read failed. `None` if there is nothing new to report.
    fn refresh<T>(&mut self, read: impl FnOnce() -> Result<T>) -> Option<Result<T>> {
        let now: Vec<_> = self.paths.iter().map(|path| Stamp::of(path)).collect();
        let changed = self.stamps != now;
        if !changed && self.failed.is_none() {
            return None;
        }
        self.stamps = now;
        let read = read();
        let said = self.failed.filter(|_| !changed);
        let is_said = said.is_some_and(|said| said.elapsed() < REPORT_EVERY);
        self.failed = match &read {
            Ok(_) => None,
            Err(_) if is_said => said,
            Err(_) => Some(Instant::now()),
        };
        (read.is_ok() || !is_said).then_some(read)
    }
}

/// A file that holds one secret as text.
#[derive(Debug, Clone)]
pub struct SecretFile(WatchedFiles);

impl SecretFile {
    /// Call this before reading the file, so that no change is missed.
    pub fn at(path: impl Into<PathBuf>) -> SecretFile {
        SecretFile(WatchedFiles::new(vec![path.into()]))
    }
}

/// A value that may be replaced from files; clones share it.
pub struct Reloading<T> {
    value: Arc<RwLock<Arc<T>>>,
    watch: Option<Arc<Watch>>,
}

impl<T> std::fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

impl<T> Clone for Reloading<T> {
    fn clone(&self) -> Self {
        Reloading { value: self.value.clone(), watch: self.watch.clone() }
    }
}

impl<T: Default + Send + Sync + 'static> Default for Reloading<T> {
    fn default() -> Self {
        Reloading::new(T::default())
    }
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// A value that stays until it is given files.
    pub fn new(value: T) -> Self {
        Reloading { value: Arc::new(RwLock::new(Arc::new(value))), watch: None }
    }

    /// Replaces the value by the result of `read` whenever one of the files changes. `what` names it in the log.
    pub fn watching(
        mut self,
        what: &'static str,
        files: WatchedFiles,
        read: impl Fn() -> Result<T> + Send + 'static,
    ) -> Self {
        // A secret that came through a pipe can be read only once.
        if files.paths.iter().any(|path| path.exists() && !path.is_file()) {
            return self;
        }
        let value = self.value.clone();
        let replace = Box::new(move || {
            let next = Arc::new(read()?);
            *value.write().unwrap_or_else(PoisonError::into_inner) = next;
            Ok(())
        });
        let source = Mutex::new(WatchSource { files, replace });
        let watch = Arc::new(Watch { what, source, observer: Mutex::default() });
        register(&watch);
        self.watch = Some(watch);
        self
    }

    /// Like [`watching`](Self::watching); `parse` gets the file's text without surrounding white space.
    pub fn watching_secret(
        self,
        what: &'static str,
        file: SecretFile,
        parse: impl Fn(&str) -> Result<T> + Send + 'static,
    ) -> Self {
        let path = file.0.paths[0].clone();
        self.watching(what, file.0, move || parse(&read_secret(&path)?))
    }

    /// The current value.
    pub fn get(&self) -> Arc<T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the files now, if there are any.
    pub fn reload(&self) -> Result<()> {
        self.watch.as_ref().map_or(Ok(()), |watch| watch.reload())
    }

    /// Tells `observer` the outcome of each change of the files. It replaces an earlier observer.
    pub fn observe(&self, observer: Observer) {
        if let Some(watch) = &self.watch {
            *watch.observer.lock().unwrap_or_else(PoisonError::into_inner) = Some(observer);
        }
    }
}

pub type Observer = Box<dyn Fn(&Result<()>) + Send>;

struct Watch {
    what: &'static str,
    /// Held during `replace`, so that an earlier read cannot overwrite a later one.
    source: Mutex<WatchSource>,
    observer: Mutex<Option<Observer>>,
}

struct WatchSource {
    files: WatchedFiles,
    /// Reads the files, and replaces the value.
    replace: Box<dyn Fn() -> Result<()> + Send>,
}

impl Watch {
    fn check(&self) {
        let source = &mut *self.source.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(outcome) = source.files.refresh(&source.replace) else { return };
        self.log(&outcome);
        if let Some(observer) = &*self.observer.lock().unwrap_or_else(PoisonError::into_inner) {
            observer(&outcome);
        }
    }

    fn reload(&self) -> Result<()> {
        let source = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = (source.replace)();
        self.log(&outcome);
        outcome
    }

    fn log(&self, outcome: &Result<()>) {
        let what = self.what;
        match outcome {
            Ok(()) => tracing::info!("{what} was read again"),
            Err(error) => {
                tracing::error!(%error, "{what} cannot be used: the previous one remains in use")
            }
        }
    }
}

/// The watches of this process. One ends with the last clone of its value.
static WATCHES: Mutex<Vec<Weak<Watch>>> = Mutex::new(Vec::new());

fn register(watch: &Arc<Watch>) {
    static THREAD: Once = Once::new();
    WATCHES.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(watch));
    THREAD.call_once(|| {
        let started = std::thread::Builder::new().name("reloading".into()).spawn(|| {
            loop {
                std::thread::sleep(CHECK_EVERY);
                for watch in live_watches() {
                    watch.check();
                }
            }
        });
        started.expect("a thread can be started");
    });
}

fn live_watches() -> Vec<Arc<Watch>> {
    let mut watches = WATCHES.lock().unwrap_or_else(PoisonError::into_inner);
    watches.retain(|watch| watch.strong_count() > 0);
    watches.iter().filter_map(Weak::upgrade).collect()
}

/// Reads every watched file of this process now, and logs each outcome.
pub fn reload_all() {
    for watch in live_watches() {
        let _ = watch.reload();
    }
}

/// An empty file is refused: it is being written in place.
fn read_secret(file: &Path) -> Result<String> {
    let text = read_text(file).and_then(|text| match text.trim() {
        "" => Err(io::Error::other("it is empty")),
        secret => Ok(secret.to_owned()),
    });
    text.map_err(|e| {
        Error::invalid(codes::SECRET_FILE, format!("{} cannot be read: {e}", file.display()))
            .hint(next_step(&e, "write the secret into a new file, and rename that to this name"))
    })
}

/// The error for a URL whose file has changed in more than its login.
pub fn names_another_database() -> Error {
    Error::invalid(codes::SECRET_FILE, "the URL in the file names another database now")
        .hint("only a new login takes effect at once; restart to use another database")
}

/// Like [`read`], for UTF-8.
pub fn read_text(file: &Path) -> io::Result<String> {
    String::from_utf8(read(file)?).map_err(|_| io::ErrorKind::InvalidData.into())
}

/// Reads a regular file.
pub fn read(file: &Path) -> io::Result<Vec<u8>> {
    ensure_regular(file)?;
    std::fs::read(file)
}

/// Refuses a pipe, because reading it could block.
pub(crate) fn ensure_regular(file: &Path) -> io::Result<()> {
    match std::fs::metadata(file)?.is_file() {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file")),
    }
}

/// The hint for an unreadable file; `other`, unless permission was denied.
pub fn next_step(error: &io::Error, other: &'static str) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "the node's user may not read it: give the file to a group of that user (chgrp), with chmod 640, and \
             let that user into its folder"
        }
        _ => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Who made the file as root is told how to name it in the configuration otherwise, where that is right.
    #[test]
    fn a_file_that_may_not_be_read_is_a_matter_of_rights() {
        let next = |kind: io::ErrorKind| next_step(&kind.into(), "name it");
        assert!(next(io::ErrorKind::PermissionDenied).contains("chmod 640"));
        assert_eq!(next(io::ErrorKind::NotFound), "name it");
    }

    #[test]
    fn what_could_not_be_read_is_tried_again_and_told_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        std::fs::write(&path, "a").unwrap();
        let mut watched = WatchedFiles::new(vec![path.clone()]);
        let refused = || Err::<(), _>(Error::invalid("TOKENS_FILE", "not now"));
        assert!(watched.refresh(|| Ok(())).is_none(), "nothing has changed");
        std::fs::write(&path, "another").unwrap();
        assert!(watched.refresh(refused).is_some_and(|read| read.is_err()));
        assert!(watched.refresh(refused).is_none(), "it was said");
        assert!(watched.refresh(|| Ok(())).is_some_and(|read| read.is_ok()), "it is tried again");
        assert!(watched.refresh(refused).is_none());
    }

    #[test]
    fn a_file_of_another_owner_or_mode_is_another() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        std::fs::write(&path, "a").unwrap();
        let mut watched = WatchedFiles::new(vec![path.clone()]);
        std::thread::sleep(Duration::from_millis(20));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        assert!(watched.refresh(|| Ok(())).is_some());
    }

    #[test]
    fn a_secret_stays_while_its_file_is_empty_or_gone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        let secret = Reloading::new("first".to_owned());
        let secret = secret.watching_secret("it", SecretFile::at(&path), |text| Ok(text.into()));
        assert_eq!(secret.reload().unwrap_err().code(), "SECRET_FILE");
        std::fs::write(&path, "\n").unwrap();
        assert_eq!(secret.reload().unwrap_err().code(), "SECRET_FILE");
        assert_eq!(*secret.get(), "first");
        std::fs::write(&path, "second\n").unwrap();
        secret.reload().unwrap();
        assert_eq!(*secret.get(), "second");
    }

    #[test]
    fn a_pipe_is_not_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(made.success());
        assert_eq!(read(&pipe).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
