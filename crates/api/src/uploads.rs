//! The differences of restores, which arrive in pieces. Each database has at most one, in a file without a name.
//!
//! A restore may also keep the application behind a published port stopped, until its difference is committed.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use syncline_backup::revert::UploadPiece;
use syncline_backup::scratch_failed;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::lock;
use syncline_engine::Database;
use tokio::sync::oneshot;

const ABANDONED_AFTER: Duration = Duration::from_secs(300);

struct Upload {
    id: u64,
    file: File,
    length: u64,
    written_at: Instant,
}

#[derive(Clone, Default)]
pub(super) struct Uploads(Arc<Mutex<HashMap<String, Upload>>>);

impl Uploads {
    fn by_database(&self) -> MutexGuard<'_, HashMap<String, Upload>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A piece may come twice. Blocks on storage.
    pub fn write(&self, database: &Database, piece: &UploadPiece) -> Result<()> {
        let options = database.options();
        let mut uploads = self.by_database();
        if piece.offset == 0 {
            let file = tempfile::tempfile_in(database.scratch_folder()?).map_err(scratch_failed)?;
            let upload = Upload { id: piece.upload, file, length: 0, written_at: Instant::now() };
            uploads.insert(options.name.clone(), upload);
        }
        let fits =
            |upload: &&mut Upload| upload.id == piece.upload && piece.offset <= upload.length;
        let upload = uploads.get_mut(&options.name).filter(fits).ok_or_else(lost)?;
        let end = piece.offset + piece.bytes.len() as u64;
        if end > options.limits.commit_bytes {
            uploads.remove(&options.name);
            let message = "the difference is larger than limits.commit";
            return Err(Error::invalid(codes::COMMIT_TOO_LARGE, message).hint(
                "nothing was restored; name fewer tables with --tables, or raise limits.commit",
            ));
        }
        upload.file.write_all_at(&piece.bytes, piece.offset).map_err(scratch_failed)?;
        upload.length = upload.length.max(end);
        upload.written_at = Instant::now();
        Ok(())
    }

    pub fn take(&self, database: &Database, id: u64, length: u64) -> Result<File> {
        let name = &database.options().name;
        let mut uploads = self.by_database();
        if !uploads.get(name).is_some_and(|upload| upload.id == id && upload.length == length) {
            return Err(lost());
        }
        Ok(uploads.remove(name).expect("it is there").file)
    }

    /// Does nothing while a piece is being written.
    pub fn expire(&self) {
        if let Ok(mut uploads) = self.0.try_lock() {
            uploads.retain(|_, upload| upload.written_at.elapsed() < ABANDONED_AFTER);
        }
    }
}

/// By database. Dropping a sender ends its pause.
#[derive(Clone, Default)]
pub(super) struct Pauses(Arc<Mutex<HashMap<String, oneshot::Sender<()>>>>);

impl Pauses {
    /// Keeps `stopped` for at most `limit`, in place of an earlier pause.
    pub fn begin(&self, database: &Database, stopped: impl Send + 'static, limit: Duration) {
        let (sender, ended) = oneshot::channel();
        lock(&self.0).insert(database.options().name.clone(), sender);
        tokio::spawn(async move {
            let _ = tokio::time::timeout(limit, ended).await;
            drop(stopped);
        });
    }

    /// The pause ends when the result is dropped.
    pub fn take(&self, database: &Database) -> Option<oneshot::Sender<()>> {
        lock(&self.0).remove(&database.options().name)
    }
}

fn lost() -> Error {
    let message = "the leader has changed, or another restore has begun, since the upload began";
    Error::new(Kind::Conflict, codes::RESTORE_STALE, message)
        .hint("nothing was restored; run it again")
}
