//! Opens a text file, or standard input.
//!
//! The first 8 MiB are a sample from which the format is guessed. The rest is streamed, so standard input works and memory
//! does not grow with the file.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use syncline_base::codes;

use super::dialect::check_text;
use crate::exit::{Exit, Failure};

/// The sample size; smaller in tests.
pub(crate) const SAMPLE: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };

pub(crate) type Text = Chain<Cursor<Vec<u8>>, Box<dyn BufRead + Send>>;

pub(crate) struct Input {
    /// Without a byte order mark.
    pub sample: Vec<u8>,
    /// Whether more may follow the sample, which then ends anywhere.
    pub is_cut: bool,
    /// The file, if it is longer than the sample and can be read a second time.
    pub whole: Option<PathBuf>,
    pub meter: ReadProgress,
    rest: Box<dyn BufRead + Send>,
}

impl Input {
    /// The path `-` stands for standard input.
    pub fn open(path: &Path) -> Result<Input, Failure> {
        let (raw, size): (Box<dyn Read + Send>, _) = match path == Path::new("-") {
            true => (Box::new(io::stdin()), None),
            false => {
                let file = File::open(path).map_err(|e| unreadable(path, &e))?;
                let about = file.metadata().map_err(|e| unreadable(path, &e))?;
                (Box::new(file), about.is_file().then_some(about.len()))
            }
        };
        let meter =
            ReadProgress { read: Arc::default(), text: Arc::default(), used: Arc::default(), size };
        let mut rest = plain(raw, &meter).map_err(|e| unreadable(path, &e))?;
        let mut sample = Vec::new();
        rest.by_ref().take(SAMPLE).read_to_end(&mut sample).map_err(|e| unreadable(path, &e))?;
        let is_cut = sample.len() as u64 >= SAMPLE;
        check_text(&sample)?;
        if sample.starts_with(b"\xef\xbb\xbf") {
            sample.drain(..3);
        }
        let whole = (is_cut && size.is_some()).then(|| path.to_owned());
        Ok(Input { sample, is_cut, whole, meter, rest })
    }

    /// What is left of the sample, and all that follows.
    pub fn into_text(self) -> Text {
        Cursor::new(self.sample).chain(self.rest)
    }
}

/// Read progress in bytes: of the file, of its decompressed text, and of the parsed records.
#[derive(Clone)]
pub(crate) struct ReadProgress {
    read: Arc<AtomicU64>,
    text: Arc<AtomicU64>,
    used: Arc<AtomicU64>,
    /// Bytes that the file has; unknown of standard input.
    size: Option<u64>,
}

impl ReadProgress {
    /// Counts the bytes of a parsed record.
    pub fn advance(&self, bytes: usize) {
        self.used.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The fraction read, assuming a uniform compression ratio.
    pub fn part(&self) -> Option<f64> {
        let [read, text, used] =
            [&self.read, &self.text, &self.used].map(|n| n.load(Ordering::Relaxed) as f64);
        let whole = text / read.max(1.0) * self.size? as f64;
        Some((used / whole.max(1.0)).min(1.0))
    }
}

struct CountingReader<R>(R, Arc<AtomicU64>);

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.0.read(buffer)?;
        self.1.fetch_add(n as u64, Ordering::Relaxed);
        Ok(n)
    }
}

/// Decompresses the input if it is gzip.
fn plain(raw: Box<dyn Read + Send>, meter: &ReadProgress) -> io::Result<Box<dyn BufRead + Send>> {
    const PIECE: usize = 128 << 10;
    let mut raw = BufReader::with_capacity(PIECE, CountingReader(raw, meter.read.clone()));
    let text: Box<dyn Read + Send> = match raw.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
        true => Box::new(flate2::bufread::MultiGzDecoder::new(raw)),
        false => Box::new(raw),
    };
    Ok(Box::new(BufReader::with_capacity(PIECE, CountingReader(text, meter.text.clone()))))
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("{} cannot be read: {error}", path.display()),
        "",
    )
}
