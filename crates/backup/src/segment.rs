//! A file of commits of one epoch.
//!
//! Its records are a header in JSON, and then each commit's frame, followed by the commit's parts if it has any.

use std::io::{self, BufWriter, Read, Seek};

use serde::{Deserialize, Serialize};
use syncline_base::change::{Chain, Commit, Decoder, Lineage, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::{Parts, each_part};
use tempfile::SpooledTempFile;

use super::archive::Archive;
use super::name::{DatabaseId, SegmentName};
use super::records::{read_record, write_record};

const FORMAT: u32 = 1;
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
    content: BufWriter<SpooledTempFile>,
}

impl SegmentWriter {
    /// Begins a segment of the last epoch of `lineage`.
    pub fn new(database: DatabaseId, lineage: Lineage, after: Version) -> Result<SegmentWriter> {
        let entry = *lineage.last().expect("a leader has an epoch");
        let name = SegmentName {
            database,
            epoch: entry.epoch,
            tag: entry.tag,
            after,
            last: after,
            latest: Timestamp(0),
        };
        let header = Header { format: FORMAT, database, after, lineage };
        let header = serde_json::to_vec(&header).expect("it is plain data");
        let mut content = BufWriter::new(SpooledTempFile::new(IN_MEMORY));
        write_record(&mut content, &header).map_err(spill_failed)?;
        Ok(SegmentWriter { name, content })
    }

    pub fn push(&mut self, commit: &Commit, parts: Parts<'_>) -> Result<()> {
        let header = commit.header();
        assert_eq!(header.version, self.name.last.next(), "versions have no gap");
        assert_eq!(header.epoch, self.name.epoch, "a segment has one epoch");
        let mut write = |bytes: &[u8]| write_record(&mut self.content, bytes).map_err(spill_failed);
        write(commit.frame())?;
        if commit.parts() > 0 {
            each_part(commit, parts, write)?;
        }
        self.name.last = header.version;
        self.name.latest = self.name.latest.max(header.at);
        Ok(())
    }

    pub fn store(self, archive: &Archive) -> Result<SegmentName> {
        let mut content = self.content.into_inner().map_err(|it| spill_failed(it.into_error()))?;
        let size = content.stream_position().map_err(spill_failed)?;
        content.rewind().map_err(spill_failed)?;
        archive.put(&self.name.to_string(), content, size)?;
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
        SegmentWriter::new(database, lineage, version)?.store(self).map(drop)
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
        if let Some(format) = header["format"].as_u64().filter(|it| *it > u64::from(FORMAT)) {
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
