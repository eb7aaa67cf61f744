//! Holds an application's answers until what it has committed is safe. Remus calls this *output commit*.
//!
//! **If a client has received a byte through the gate, every commit that the application made before it sent that byte
//! survives the loss of the machine.** The caller reads the bytes first, and asks the gate second.
//!
//! A gate serves one start of the command. [`Attachment`] has the rules for each file.
//!
//! Left out: whatever the application sends on other ways, such as mails, and the tables in `mirror.exclude`.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{select_all, try_join_all};
use syncline_backup::{Branch, Survey};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::run_blocking;
use syncline_store::sqlite::watch::is_open_elsewhere;

use super::file::source_of;
use super::working_file;
use crate::database::Database;
use crate::mirror::attachment::Attachment;
use crate::mirror::published::{CommandView, PublishedRecord};
use crate::mirror::{self, detach, published};
use crate::options::DatabaseOptions;
use crate::state::lock;

const LONGEST_HOLD: Duration = Duration::from_secs(30);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// The files of one command, the main one first. Clones are handles to the same ones.
#[derive(Clone)]
pub struct Application(Arc<[Database]>);

impl Application {
    /// The databases were opened for a published port.
    pub fn new(files: Vec<Database>, allows_inexact: bool) -> Application {
        files.iter().for_each(|file| published(file).allow_inexact(allows_inexact));
        *lock(&published(&files[0]).view) = Some(CommandView::default());
        Application(files.into())
    }

    /// Whether the last command on this database ran behind a published port. Blocks on storage.
    pub fn has_run_on(options: &DatabaseOptions) -> bool {
        PublishedRecord::load(options).is_ok_and(|record| record.is_some())
    }

    pub fn files(&self) -> &[Database] {
        &self.0
    }

    fn update(&self, change: impl FnOnce(&mut CommandView)) {
        change(lock(&published(&self.0[0]).view).as_mut().expect("`new` has set it"));
    }

    pub fn note_running(&self, is_running: bool) {
        self.update(|view| {
            view.status.starts += u64::from(is_running);
            view.status.is_running = is_running;
        });
    }

    /// Makes `problem` a finding for so long, or for good.
    pub fn note_problem(&self, problem: Error, lasts: Option<Duration>) {
        self.update(|view| view.problem = Some((problem, lasts.map(|it| Instant::now() + it))));
    }

    /// Resolves once no handover and no restore keeps the command from starting.
    pub async fn wait_for_operations(&self) {
        for file in self.files() {
            published(file).no_stop_requested().await;
        }
    }

    /// A file that another process has open. Blocks on storage.
    pub fn file_in_use(&self) -> Option<PathBuf> {
        // Looking at a file that the mirror has open would drop its locks.
        let closed = self.0.iter().filter(|it| mirror::attachment(it).is_none());
        closed.map(|it| source_of(it.options())).find(|it| is_open_elsewhere(it))
    }

    /// Makes each file equal to its copy, and starts to mirror it. This node leads all of them, and no other process has
    /// one open. Blocks on storage.
    pub fn open_gate(&self) -> Result<Gate> {
        let open = || {
            self.0.iter().try_for_each(|file| published(file).claim())?;
            let files = self.0.iter().map(working_file::provide).collect::<Result<Vec<_>>>()?;
            // A deposed leader of the first file may have won a further one, whose jobs name rows that it lacks.
            if self.0[0].shared().membership.is_managed() {
                run_blocking(self.0[0].confirm_current_leader(CONFIRM_TIMEOUT))?;
            }
            files[0].ensure_valid().map(|()| files)
        };
        let files = open().inspect_err(|_| self.close_gate())?;
        for further in &files[1..] {
            let _ = further.main.set(files[0].clone());
        }
        Ok(Gate { application: self.clone(), files: files.into() })
    }

    /// Lets nothing pass any more, and closes the files without another round. Blocks on storage.
    pub fn close_gate(&self) {
        // A further file may be waiting for the first.
        self.0.iter().rev().for_each(detach);
        self.0.iter().for_each(|file| published(file).release());
    }

    /// Closes the gate, and records that the files have every commit of their copies, so that you may change them before
    /// the next start. Blocks on storage.
    pub fn note_clean_stop(&self) -> Result<()> {
        self.close_gate();
        self.0.iter().try_for_each(working_file::note_clean_stop)
    }

    /// After another `run` has taken over: spares an operator the commits that only this one has stored, if no client was
    /// told of them. Blocks on the locations.
    pub fn close_unanswered_branches(&self) -> Result<()> {
        for file in self.files() {
            let Some(archive) = file.options().own_archive()? else { continue };
            let Some(survey) = Survey::unless_empty(archive)? else { continue };
            let own = Branch::of_node(&lock(&file.shared().lineage), file.position().version);
            survey.close_unless_answered(
                &own,
                Version(published(file).answered.load(Ordering::Acquire)),
            )?;
        }
        Ok(())
    }
}

/// Clones are handles to the same one.
#[derive(Clone)]
pub struct Gate {
    application: Application,
    files: Arc<[Arc<Attachment>]>,
}

impl Gate {
    /// Whether the bytes that were read before this call may go at once.
    pub fn is_clear(&self) -> bool {
        self.files.iter().all(|file| file.is_clear())
    }

    /// Succeeds once the bytes that were read before this call may go. After a failure, they never may.
    pub async fn pass(&self) -> Result<()> {
        let began = Instant::now();
        let passed = tokio::time::timeout(LONGEST_HOLD, self.pass_all()).await;
        self.application.update(|view| view.count_hold(began.elapsed()));
        passed.unwrap_or_else(|_| {
            let message =
                format!("the application's commits were not confirmed within {LONGEST_HOLD:?}");
            Err(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message))
        })
    }

    async fn pass_all(&self) -> Result<()> {
        try_join_all(self.files.iter().map(|file| file.pass())).await.map(drop)
    }

    /// Takes the last rounds, after the command has ended. In a cluster, it also waits until they are acknowledged.
    pub async fn finish(&self) -> Result<()> {
        for Attachment { database, .. } in self.files.iter().map(Arc::as_ref) {
            if database.shared().membership.is_managed() {
                return self.pass_all().await;
            }
            database.finish_source().await?;
        }
        Ok(())
    }

    /// Resolves when a mirror has stopped, so that nothing will pass again.
    pub async fn failed(&self) -> Error {
        select_all(self.files.iter().map(|file| file.ended().boxed())).await.0
    }

    /// Resolves when a handover or a restore needs the command to stop.
    pub async fn stop_requested(&self) {
        select_all(self.application.0.iter().map(|file| published(file).stop_requested().boxed()))
            .await;
    }
}
