//! A file of commits of one epoch.
//!
//! Its records are a header in JSON, and then each commit's frame, followed by the commit's parts if it has any. A part
//! may be a [patch](super::patch).

use std::borrow::Cow;
use std::io::{self, BufWriter, Read, Seek, SeekFrom};
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};
use syncline_base::change::{BodyReader, Chain, Commit, Decoder, Lineage, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::{Parts, each_part};
use tempfile::SpooledTempFile;

use super::archive::Archive;
use super::name::{DatabaseId, SegmentName};
use super::patch::{self, is_patch};
use super::records::{read_record, write_record};

const FORMAT: u32 = 1;
/// Only a segment with a patch states this format, so release 0.5.0 reads all others.
const FORMAT_WITH_PATCHES: u32 = 2;
/// A larger segment waits in a temporary file.
const IN_MEMORY: usize = 8 << 20;

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    database: DatabaseId,
    after: Version,
    /// Up to the segment's own epoch.
    lineage: Lineage,
}

pub(super) struct SegmentWriter {
    name: SegmentName,
    lineage: Lineage,
    /// The records after the header.
    content: BufWriter<SpooledTempFile>,
    has_patches: bool,
    /// The bytes that new patches have saved.
    patched_bytes: u64,
}

impl SegmentWriter {
    /// Begins a segment of the last epoch of `lineage`.
    pub fn new(database: DatabaseId, lineage: Lineage, after: Version) -> SegmentWriter {
        let entry = *lineage.last().expect("a leader has an epoch");
        let name = SegmentName {
            database,
            epoch: entry.epoch,
            tag: entry.tag,
            after,
            last: after,
            latest: Timestamp(0),
        };
        let content = BufWriter::new(SpooledTempFile::new(IN_MEMORY));
        SegmentWriter { name, lineage, content, has_patches: false, patched_bytes: 0 }
    }

    /// Adds a commit as it is.
    pub fn push(&mut self, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        self.write_frame(commit)?;
        if commit.parts() > 0 {
            each_part(commit, parts, |part| self.write_part(part))?;
        }
        Ok(())
    }

    /// Adds a commit of the log, with patches for its updates of large rows.
    pub fn push_with_patches(&mut self, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        let in_parts = |count| Commit::seal_parts(*commit.header(), count, commit.chain());
        let mut reader = BodyReader::default();
        if commit.parts() == 0 {
            let split = patch::split(&mut reader, commit.body())?;
            if !split.iter().any(|part| is_patch(part)) {
                return self.write_frame(commit);
            }
            self.write_frame(&in_parts(split.len() as u32))?;
            return self.write_split(commit.body(), &split);
        }

        let frame_start = self.content.stream_position().map_err(spill_failed)?;
        self.write_frame(commit)?;
        let mut count = 0;
        each_part(commit, parts, |body| {
            let split = patch::split(&mut reader, body)?;
            count += split.len() as u32;
            self.write_split(body, &split)
        })?;
        // Only now is the number of parts known. It does not change the frame's length.
        if count != commit.parts() {
            self.content.seek(SeekFrom::Start(frame_start)).map_err(spill_failed)?;
            write_record(&mut self.content, in_parts(count).frame()).map_err(spill_failed)?;
            self.content.seek(SeekFrom::End(0)).map_err(spill_failed)?;
        }
        Ok(())
    }

    /// Adds a commit of another segment. The caller reads that segment to its end, which checks its checksum.
    pub fn push_stored(&mut self, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        let mut has_patch = false;
        let pushed = self.push(commit, &mut |commit, index| {
            parts(commit, index).inspect(|part| has_patch |= is_patch(part))
        });
        match pushed {
            // All parts are written. Only a restore has the rows with which they give the commit's chain.
            Err(error) if has_patch && error.kind() == Kind::Diverged => Ok(()),
            pushed => pushed,
        }
    }

    fn write_frame(&mut self, commit: &Commit) -> Result<()> {
        let header = commit.header();
        assert_eq!(header.version, self.name.last.next(), "versions have no gap");
        assert_eq!(header.epoch, self.name.epoch, "a segment has one epoch");
        self.name.last = header.version;
        self.name.latest = self.name.latest.max(header.at);
        write_record(&mut self.content, commit.frame()).map_err(spill_failed)
    }

    fn write_part(&mut self, part: &[u8]) -> Result<()> {
        self.has_patches |= is_patch(part);
        write_record(&mut self.content, part).map_err(spill_failed)
    }

    /// Writes the parts into which `body` was split.
    fn write_split(&mut self, body: &[u8], split: &[Cow<'_, [u8]>]) -> Result<()> {
        let bytes: usize = split.iter().map(|part| part.len()).sum();
        self.patched_bytes += body.len().saturating_sub(bytes) as u64;
        split.iter().try_for_each(|part| self.write_part(part))
    }

    pub fn store(self, archive: &Archive) -> Result<SegmentName> {
        let SegmentName { database, after, .. } = self.name;
        let format = if self.has_patches { FORMAT_WITH_PATCHES } else { FORMAT };
        let header = Header { format, database, after, lineage: self.lineage };
        let header = serde_json::to_vec(&header).expect("it is plain data");
        let mut start = Vec::new();
        write_record(&mut start, &header).map_err(spill_failed)?;

        let mut content = self.content.into_inner().map_err(|it| spill_failed(it.into_error()))?;
        let size = start.len() as u64 + content.stream_position().map_err(spill_failed)?;
        content.rewind().map_err(spill_failed)?;
        archive.put(&self.name.to_string(), start.as_slice().chain(content), size)?;
        archive.patched_bytes.fetch_add(self.patched_bytes, Relaxed);
        Ok(self.name)
    }
}

fn spill_failed(error: io::Error) -> Error {
    let directory = tempfile::env::temp_dir();
    let message = format!("a segment could not be kept in {}: {error}", directory.display());
    Error::unavailable(codes::SCRATCH_FAILED, message)
        .hint("free space there, or set TMPDIR to another folder")
}

impl Archive {
    /// Stores a segment without commits, which records that the last epoch of `lineage` has reached `version`.
    pub fn put_epoch(
        &self,
        database: DatabaseId,
        lineage: Lineage,
        version: Version,
    ) -> Result<()> {
        SegmentWriter::new(database, lineage, version).store(self).map(drop)
    }
}

/// Checks all that it reads against the segment's name.
pub(super) struct SegmentReader<'a> {
    archive: &'a Archive,
    name: SegmentName,
    input: Box<dyn Read + Send>,
    /// Up to the segment's own epoch.
    pub lineage: Lineage,
    version: Version,
    chain: Option<Chain>,
    unread_parts: u32,
}

impl<'a> SegmentReader<'a> {
    pub fn open(archive: &'a Archive, name: SegmentName) -> Result<SegmentReader<'a>> {
        let mut reader = SegmentReader {
            archive,
            name,
            input: archive.get(&name.to_string())?,
            lineage: Lineage::default(),
            version: name.after,
            chain: None,
            unread_parts: 0,
        };
        let header: serde_json::Value =
            serde_json::from_slice(&reader.record()?).map_err(|error| reader.damaged(error))?;
        if let Some(format) =
            header["format"].as_u64().filter(|it| *it > u64::from(FORMAT_WITH_PATCHES))
        {
            let message = format!("{}/{name} is in format {format}", archive.place);
            return Err(Error::invalid(codes::FORMAT_UNKNOWN, message)
                .hint("read this backup with the version of Syncline that wrote it"));
        }
        let header = Header::deserialize(header).map_err(|error| reader.damaged(error))?;
        let is_as_named = header.database == name.database
            && header.after == name.after
            && header.lineage.last().is_some_and(|entry| name.is_of(entry));
        if !is_as_named {
            return Err(reader.damaged("its header does not fit its name"));
        }
        reader.lineage = header.lineage;
        Ok(reader)
    }

    /// None at the end, once the checksum of the whole segment has matched.
    pub fn next_commit(&mut self) -> Result<Option<Commit>> {
        while self.unread_parts > 0 {
            self.next_part()?;
        }
        if self.version == self.name.last {
            return match self.next_record()? {
                None => Ok(None),
                Some(_) => Err(self.damaged("it has more commits than its name says")),
            };
        }
        let frame = self.record()?;
        let commit = Commit::read(&mut Decoder(&frame)).map_err(|error| match error.code() {
            codes::FORMAT_UNKNOWN => error,
            _ => self.damaged(error.message()),
        })?;
        let header = commit.header();
        let is_in_place = header.version == self.version.next()
            && (header.epoch, header.tag) == (self.name.epoch, self.name.tag)
            && header.at <= self.name.latest
            && self.chain.is_none_or(|chain| chain == header.previous);
        if !is_in_place {
            return Err(self.damaged(format_args!("commit {} is out of order", header.version)));
        }
        self.version = header.version;
        self.chain = Some(commit.chain());
        self.unread_parts = commit.parts();
        Ok(Some(commit))
    }

    /// The next part of the last commit.
    pub fn next_part(&mut self) -> Result<Vec<u8>> {
        assert!(self.unread_parts > 0, "each part is read once");
        self.unread_parts -= 1;
        self.record()
    }

    fn next_record(&mut self) -> Result<Option<Vec<u8>>> {
        read_record(&mut self.input)
            .map_err(|error| self.archive.read_failed(&self.name.to_string(), error))
    }

    fn record(&mut self) -> Result<Vec<u8>> {
        self.next_record()?.ok_or_else(|| self.damaged("it ends early"))
    }

    pub fn damaged(&self, why: impl std::fmt::Display) -> Error {
        self.archive.damaged(&self.name.to_string(), why)
    }
}
