//! Brings a running database back to a moment, by one commit of the difference.
//!
//! ```text
//! command                                          leader
//!    │◀── the database of now ──────────────────────│  GET /v1/export
//!    │ compares it with the moment, tries the result, and asks the operator
//!    │─── the difference, in pieces ───────────────▶│  POST /v1/restore/upload
//!    │─── the tables' digests before and after ────▶│  POST /v1/restore: one commit, if both hold
//! ```
//!
//! So the leader's writer is busy only for as long as the difference takes, and not for the comparison.
//!
//! An application behind a published port may never stop writing. So the command [pauses](Pause) it once the operator has
//! confirmed. If the tables have changed by then, it compares and asks again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde::{Deserialize, Serialize};
use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::{
    RevertPlan, SqliteStore, TableSelection, inexact_objects, is_exact_in_file,
};
use syncline_transport::message::encode;

use super::later::{Counters, LaterCommits};
use super::origin::Progress;
use super::records::{read_record, write_record};
use super::remote::RemoteNode;
use super::restore::step_in_words;
use super::scratch::{Scratch, scratch_failed};

/// Below the limit that proxies usually put on a request.
const PIECE: u64 = 512 << 10;
/// The leader says nothing while it commits.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3600);
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of `POST /v1/restore/upload`. Offset 0 begins an upload.
#[derive(Serialize, Deserialize)]
pub struct UploadPiece {
    pub upload: u64,
    pub offset: u64,
    pub bytes: Bytes,
}

/// The body of `POST /v1/restore`.
#[derive(Serialize, Deserialize)]
pub struct RevertRequest {
    pub upload: u64,
    /// Zero, without an upload, asks the leader to confirm that there is no difference.
    pub length: u64,
    pub plan: RevertPlan,
}

/// The answer to `POST /v1/restore?pause=SECONDS`, which commits nothing.
#[derive(Serialize, Deserialize)]
pub struct PauseAnswer {
    /// The leader's version, if the tables have changed since the preview.
    pub changed_at: Option<u64>,
}

/// Keeps the application behind a published port stopped: until the commit, until this is dropped, or until its time is over.
pub struct Pause<'a> {
    node: &'a RemoteNode,
    request: Bytes,
    /// The version at which the application has stopped, if the preview is outdated.
    pub changed_at: Option<Version>,
}

impl Pause<'_> {
    /// Downloads the database. A follower first waits for the application's last commits.
    pub fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()> {
        let path = format!("/v1/export?version={}", self.changed_at.map_or(0, |it| it.0));
        self.node.download(&path, file, progress).map(drop)
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let _ = self.node.send_once(
            &Method::POST,
            "/v1/restore?pause=0",
            &self.request,
            RESUME_TIMEOUT,
        );
    }
}

/// The parts of an uploaded difference.
pub fn parts_of(mut file: File) -> Result<impl FnMut() -> Result<Option<Vec<u8>>>> {
    file.rewind().map_err(scratch_failed)?;
    let mut input = BufReader::new(file);
    Ok(move || read_record(&mut input).map_err(scratch_failed))
}

/// A difference that has been tried on a copy of the database.
pub struct Preview {
    /// Such as `CREATE TABLE orders`.
    pub steps: Vec<String>,
    /// Rows to insert, update and delete, by table.
    pub rows: BTreeMap<String, [u64; 3]>,
    pub bytes: u64,
    /// The schema may depend on hidden rowids, which a commit of format 1 cannot restore.
    pub loses_rowids: bool,
    /// What the operator should know before confirming.
    pub warnings: Vec<String>,
    pub plan: RevertPlan,
    pub difference: File,
}

impl Preview {
    /// Without `tables`, it is for the whole database. It changes both copies.
    pub fn of(
        now: &mut SqliteStore,
        moment: &mut SqliteStore,
        tables: &[String],
        scratch: &Scratch,
    ) -> Result<Preview> {
        let mut warnings = match_forms(now, moment, tables)?;
        let mut selection = TableSelection::of(tables, now, moment)?;
        if now.describes_source()? {
            warnings.extend(moment.adapt_notes(now, &selection)?);
            selection = selection.with_notes();
        }
        let file = File::create_new(scratch.file("difference")).map_err(scratch_failed)?;
        let mut output = BufWriter::new(file);
        let mut found = now.difference_to(moment, selection, &mut |part| {
            write_record(&mut output, part).map_err(scratch_failed)
        })?;
        let difference = output.into_inner().map_err(|it| scratch_failed(it.into_error()))?;
        let bytes = difference.metadata().map_err(scratch_failed)?.len();

        let mut parts = parts_of(difference.try_clone().map_err(scratch_failed)?)?;
        now.rehearse(moment, &found.plan, &mut parts)?;
        found.rows.remove(MIRROR_SCHEMA_TABLE);
        let steps = found.steps.iter().filter_map(step_in_words).collect();
        let loses_rowids = moment.needs_rowids();
        Ok(Preview {
            steps,
            rows: found.rows,
            bytes,
            loses_rowids,
            warnings,
            plan: found.plan,
            difference,
        })
    }

    /// Like [`of`](Self::of), for a database that has been in use since. An exported file has no `later` commits.
    pub fn in_place(
        now: &mut SqliteStore,
        moment: &mut SqliteStore,
        tables: &[String],
        later: Option<&mut LaterCommits<'_>>,
        scratch: &Scratch,
        progress: Progress<'_>,
    ) -> Result<Preview> {
        let mut warnings = match_forms(now, moment, tables)?;
        let selection = TableSelection::of(tables, now, moment)?;
        let becomes_file = now.describes_source()?;
        for (name, reason) in inexact_objects(moment.db())? {
            if !(becomes_file && is_exact_in_file(&reason)) {
                warnings.push(format!("{name} was not mirrored exactly: {reason}"));
            }
        }
        for index in selection.indexes_left_out(now, moment)? {
            warnings.push(format!(
                "the virtual table {index} has changed too, and is not restored: rebuild it if it indexes these rows"
            ));
        }
        for (index, table) in selection.sources_left_out(now, moment)? {
            warnings.push(format!(
                "{index} indexes {table}, which has changed too, and is not restored: add {table} to --tables, or rebuild the index"
            ));
        }
        let lost = now.lost_counters(moment, &selection)?;
        if !lost.is_empty() {
            warnings.extend(recover_counters(moment, &lost, later, progress)?);
        }
        progress("comparing", 0, 0)?;
        let mut preview = Preview::of(now, moment, tables, scratch)?;
        preview.warnings.splice(..0, warnings);
        Ok(preview)
    }

    /// Creates the table `name`, with the rows that `table` had. Writes to other tables do not make it stale.
    pub fn of_copy(
        now: &mut SqliteStore,
        moment: &mut SqliteStore,
        table: &str,
        name: &str,
        scratch: &Scratch,
    ) -> Result<Preview> {
        if now.describes_source()? {
            moment.ensure_values_are_exact(table)?;
        }
        moment.regenerate_scratch_copy(&[table.to_owned()])?;
        let mut copy = moment.copy_table(table, name, &scratch.file("table.db"))?;
        let is_taken = now.objects().any(|object| object.name.eq_ignore_ascii_case(name));
        let preview = Preview::of(now, &mut copy, &[name.to_owned()], scratch);
        // An equal table may come from an earlier run whose outcome was unknown.
        if is_taken && !preview.as_ref().is_ok_and(Preview::is_empty) {
            let message = format!("the name {name} is already in use");
            return Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(
                "nothing was restored; choose another name, because --as overwrites nothing",
            ));
        }
        preview
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// For an empty preview: fails unless the leader has these rows, and they are acknowledged.
    pub fn confirm(&self, node: &RemoteNode) -> Result<()> {
        assert!(self.is_empty(), "a difference must be committed");
        let request = encode(&RevertRequest { upload: 0, length: 0, plan: self.plan.clone() });
        let answer = node.send_once(&Method::POST, "/v1/restore", &request, COMMIT_TIMEOUT);
        answer.map(drop).map_err(classify_damage)
    }

    /// Stops the application of a mirror for at most `limit`. None for another database.
    pub fn pause<'a>(&self, node: &'a RemoteNode, limit: Duration) -> Result<Option<Pause<'a>>> {
        if !self.plan.is_for_mirror() {
            return Ok(None);
        }
        let request = encode(&RevertRequest { upload: 0, length: 0, plan: self.plan.clone() });
        // The application may have stopped even if the answer is lost.
        let mut pause = Pause { node, request, changed_at: None };
        let path = format!("/v1/restore?pause={}", limit.as_secs());
        let answer = node.send(&Method::POST, &path, &pause.request)?;
        let PauseAnswer { changed_at } = serde_json::from_reader(answer).map_err(|_| {
            Error::unavailable(codes::PEER_UNREACHABLE, "the node's answer broke off")
                .hint("nothing was restored; run it again")
        })?;
        pause.changed_at = changed_at.map(Version);
        Ok(Some(pause))
    }

    /// Returns the position of the new commit.
    pub fn commit(mut self, node: &RemoteNode, progress: Progress<'_>) -> Result<Position> {
        let upload = getrandom::u64().expect("the system has random numbers");
        self.difference.rewind().map_err(scratch_failed)?;
        for offset in (0..self.bytes).step_by(PIECE as usize) {
            let mut bytes = Vec::new();
            (&self.difference).take(PIECE).read_to_end(&mut bytes).map_err(scratch_failed)?;
            let piece = encode(&UploadPiece { upload, offset, bytes: bytes.into() });
            node.send(&Method::POST, "/v1/restore/upload", &piece)?;
            progress("bytes sent", offset, self.bytes)?;
        }

        progress("committing", 0, 0)?;
        let request = encode(&RevertRequest { upload, length: self.bytes, plan: self.plan });
        let look_again =
            "run the same command again: it finds no difference if this one was committed";
        let answer = node.send_once(&Method::POST, "/v1/restore", &request, COMMIT_TIMEOUT);
        let answer = answer.map_err(|error| match error.kind() {
            Kind::Unknown => error.hint(look_again),
            _ => classify_damage(error),
        })?;
        let answer: serde_json::Value = serde_json::from_reader(answer).unwrap_or_default();
        answer["position"].as_str().and_then(|text| text.parse().ok()).ok_or_else(|| {
            Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, "the node's answer broke off")
                .hint(look_again)
        })
    }
}

/// An HTTP error has no kind. Damage must give the same exit code as when the download finds it.
fn classify_damage(error: Error) -> Error {
    if error.code() != codes::SOURCE_DAMAGED {
        return error;
    }
    Error::corrupt(codes::SOURCE_DAMAGED, error.message()).hint(error.hint_text())
}

/// Raises the counters of `tables` above the ids that were used later. Returns a warning if some ids are unknown.
fn recover_counters(
    moment: &mut SqliteStore,
    tables: &[String],
    later: Option<&mut LaterCommits<'_>>,
    progress: Progress<'_>,
) -> Result<Option<String>> {
    let mut counters = Counters::new();
    // Damage after the restore point must not prevent the restore.
    let unknown = match later.map(|later| later.read_counters(&mut counters, progress)) {
        Some(read) => read.err().map(|error| error.message().to_owned()),
        None => Some("a file has no later commits".to_owned()),
    };
    for (table, highest) in counters.iter().filter(|(table, _)| tables.contains(table)) {
        moment.raise_counter(table, *highest)?;
    }
    let tables = tables.join(", ");
    Ok(unknown.map(|why| {
        format!("AUTOINCREMENT may reuse later ids of {tables}, unless you raise them in sqlite_sequence: {why}")
    }))
}

/// Gives `moment` the form in which `now` holds its tables, and returns warnings. In a live mirror, STORED columns stay plain.
fn match_forms(
    now: &SqliteStore,
    moment: &mut SqliteStore,
    tables: &[String],
) -> Result<Vec<String>> {
    match_formats(now, moment)?;
    if now.describes_source()? { Ok(Vec::new()) } else { moment.regenerate_scratch_copy(tables) }
}

/// The digests of two copies can be compared only in one format. A restore never takes a database back to format 1.
fn match_formats(now: &SqliteStore, moment: &mut SqliteStore) -> Result<()> {
    if now.replicates_rowids() {
        return if moment.replicates_rowids() { Ok(()) } else { moment.switch_scratch_copy() };
    }
    if moment.replicates_rowids() {
        let message = "that point in time depends on hidden rowids, which this database does not replicate yet";
        return Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(
            "nothing was restored; set format_upgrade = \"now\" at its leader, or under many writers and PostgreSQL use `restore --to FILE`",
        ));
    }
    Ok(())
}
