//! The format of a log row: the concatenated frames of several commits.
//!
//! One row holds the commits of one group, so that a group costs one insert. A commit whose body lies in
//! parts has a row of its own. Every store writes the same bytes.

use syncline_base::change::{Commit, Decoder, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// About how large a row of the log may get.
const ROW: usize = 1 << 20;

/// The error for a version that the log should have and has not.
pub fn damaged(version: Version) -> Error {
    Error::corrupt(codes::LOG_CORRUPT, format!("the log has no whole commit at version {version}"))
        .hint("readers heal by a full copy; `syncline verify` checks the rows themselves")
}

pub fn read(bytes: &[u8]) -> Result<Vec<Commit>> {
    let mut decoder = Decoder(bytes);
    let mut commits = Vec::new();
    while !decoder.is_empty() {
        commits.push(Commit::read(&mut decoder)?);
    }
    Ok(commits)
}

pub fn write(commits: &[Commit]) -> Vec<u8> {
    commits.iter().map(Commit::frame).collect::<Vec<_>>().concat()
}

/// How commits are spread over rows.
pub(crate) fn rows(commits: &[Commit]) -> Vec<&[Commit]> {
    let mut rows = Vec::new();
    let (mut start, mut size) = (0, 0);
    for (i, commit) in commits.iter().enumerate() {
        let alone = commit.parts() > 0;
        if i > start && (alone || size + commit.frame().len() > ROW) {
            rows.push(&commits[start..i]);
            (start, size) = (i, 0);
        }
        size += commit.frame().len();
        if alone {
            rows.push(&commits[i..=i]);
            (start, size) = (i + 1, 0);
        }
    }
    if start < commits.len() {
        rows.push(&commits[start..]);
    }
    rows
}

/// Samples a large body, because compressing a photo or an archive in vain would take its size in memory once more.
pub fn may_compress_well(bytes: &[u8]) -> bool {
    const LARGE: usize = 8 << 20;
    const SAMPLES: usize = 16;
    const SAMPLE_BYTES: usize = 64 << 10;
    let shrinks = |stretch: &[u8]| {
        let sample = &stretch[..SAMPLE_BYTES];
        zstd::bulk::compress(sample, 1).is_ok_and(|packed| packed.len() < SAMPLE_BYTES / 10 * 9)
    };
    bytes.len() < LARGE
        || bytes.chunks_exact(bytes.len() / SAMPLES).filter(|it| shrinks(it)).count() > 1
}
