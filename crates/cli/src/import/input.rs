//! Opens a text file, or standard input, and decodes it.
//!
//! The first 8 MiB are a sample from which the format is guessed. The rest is streamed, so standard input works and memory
//! does not grow with the file.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use encoding_rs::{Encoding, UTF_8};
use syncline_base::codes;

use super::dialect::check_text;
use super::records::Malformed;
use crate::exit::{Exit, Failure};
use crate::text::{InvalidBytes, TextReader, last_line};

/// The sample size; smaller in tests.
pub(crate) const SAMPLE: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };
const PIECE: usize = 128 << 10;

pub(crate) type Text = Chain<Cursor<Vec<u8>>, Box<dyn BufRead + Send>>;

#[derive(Clone)]
pub(crate) struct TextFile {
    /// `-` stands for standard input.
    pub path: PathBuf,
    /// The encoding that the user has named.
    pub encoding: Option<&'static Encoding>,
}

pub(crate) struct Input {
    /// Valid UTF-8, without a byte order mark.
    pub sample: Vec<u8>,
    /// Whether more may follow the sample, which then ends after any character.
    pub is_cut: bool,
    /// The file, if it is longer than the sample and can be read a second time.
    pub whole: Option<TextFile>,
    pub meter: ReadProgress,
    rest: Box<dyn BufRead + Send>,
}

impl Input {
    pub fn open(source: &TextFile) -> Result<Input, Failure> {
        let path = source.path.as_path();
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
        let mut bytes = plain(raw, &meter).map_err(|e| unreadable(path, &e))?;
        let mut start = Vec::new();
        bytes.by_ref().take(16).read_to_end(&mut start).map_err(|e| unreadable(path, &e))?;
        check_text(&start)?;

        let bytes = Cursor::new(start).chain(bytes);
        let text = TextReader::new(bytes, source.encoding.unwrap_or(UTF_8));
        let text = CountingReader(text, meter.text.clone());
        let mut rest = Box::new(BufReader::with_capacity(PIECE, text));
        let mut sample = Vec::new();
        let sampled = read_sample(&mut rest, &mut sample);
        if source.encoding.is_none() {
            check_no_zero(&sample)?;
        }
        sampled.map_err(|error| match InvalidBytes::of(&error) {
            Some(_) => Malformed::unreadable(last_line(&sample), &error).into(),
            None => unreadable(path, &error),
        })?;
        let is_cut = sample.len() as u64 >= SAMPLE;
        let whole = (is_cut && size.is_some()).then(|| source.clone());
        Ok(Input { sample, is_cut, whole, meter, rest })
    }

    /// Whether the text has this byte, as far as it can be read.
    pub fn contains(self, byte: u8) -> bool {
        let mut text = self.into_text();
        while let Ok(piece @ [_, ..]) = text.fill_buf() {
            if piece.contains(&byte) {
                return true;
            }
            let length = piece.len();
            text.consume(length);
        }
        false
    }

    /// What is left of the sample, and all that follows.
    pub fn into_text(self) -> Text {
        Cursor::new(self.sample).chain(self.rest)
    }
}

fn read_sample(text: &mut impl BufRead, sample: &mut Vec<u8>) -> io::Result<()> {
    text.by_ref().take(SAMPLE).read_to_end(sample)?;
    // Complete the last character.
    while let [byte @ 0x80..=0xbf, ..] = *text.fill_buf()? {
        sample.push(byte);
        text.consume(1);
    }
    Ok(())
}

/// UTF-16 without a byte order mark can be valid UTF-8, and would be imported with a zero beside each letter.
fn check_no_zero(sample: &[u8]) -> Result<(), Failure> {
    if !sample.iter().take_while(|byte| **byte != b'\n').any(|byte| *byte == 0) {
        return Ok(());
    }
    let hint = "name the file's encoding with import's option --encoding: UTF-16LE if the second byte is zero, and \
                UTF-16BE if the first is; convert UTF-32 to UTF-8 with iconv";
    Err(Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, "line 1 has a zero byte", hint))
}

/// Read progress in bytes: of the file, of its decoded text, and of the parsed records.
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
    let mut raw = BufReader::with_capacity(PIECE, CountingReader(raw, meter.read.clone()));
    if raw.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
        let unpacked = flate2::bufread::MultiGzDecoder::new(raw);
        return Ok(Box::new(BufReader::with_capacity(PIECE, unpacked)));
    }
    Ok(Box::new(raw))
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("{} cannot be read: {error}", path.display()),
        "",
    )
}
