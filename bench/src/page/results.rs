//! All rows of one run, as `bench/results.csv` stores them.

use crate::Result;

const COLUMNS: [&str; 6] = ["name", "fsync", "syncline", "baseline", "ratio", "notes"];

/// What an fsync costs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fsync {
    Native,
    Delayed,
}

impl Fsync {
    pub fn label(self) -> &'static str {
        match self {
            Fsync::Native => "native",
            Fsync::Delayed => "+ 3 ms",
        }
    }

    fn parse(label: &str) -> Option<Fsync> {
        [Fsync::Native, Fsync::Delayed].into_iter().find(|fsync| fsync.label() == label)
    }
}

/// A [`Row`](crate::table::Row) that has been read back.
#[derive(Debug, PartialEq)]
pub struct Record {
    pub name: String,
    pub fsync: Fsync,
    pub ours: String,
    pub baseline: String,
    pub ratio: Option<f64>,
    notes: String,
}

impl Record {
    fn new(name: &str, fsync: Fsync, cells: &[&str]) -> Result<Record> {
        let [ours, baseline, ratio, notes] = *cells else {
            return Err(format!("{name}: wrong number of cells").into());
        };
        let ratio = match ratio.parse::<f64>() {
            Ok(ratio) if ratio.is_finite() && ratio >= 0.0 => Some(ratio),
            _ if ratio.is_empty() => None,
            _ => return Err(format!("{name}: {ratio} is not a ratio").into()),
        };
        let [name, ours, baseline, notes] = [name, ours, baseline, notes].map(String::from);
        Ok(Record { name, fsync, ours, baseline, ratio, notes })
    }

    fn from_row(line: &str) -> Result<Record> {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let ["", what, cells @ .., ""] = &cells[..] else {
            return Err(format!("not a row: {line}").into());
        };
        let labelled =
            what.rsplit_once(", ").and_then(|(name, end)| Some((name, Fsync::parse(end)?)));
        let (name, fsync) = labelled.unwrap_or((what, Fsync::Native));
        Record::new(name, fsync, cells)
    }

    /// The ratio with two decimals, or nothing.
    pub fn ratio_text(&self) -> String {
        self.ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default()
    }

    /// If the name matches `pattern`, returns the text that the pattern's `*` stands for.
    pub fn capture(&self, pattern: &str) -> Option<&str> {
        match pattern.split_once('*') {
            Some((start, end)) => self.name.strip_prefix(start)?.strip_suffix(end),
            None => (self.name == pattern).then_some(""),
        }
    }
}

#[derive(Debug, PartialEq)]
pub struct Results(Vec<Record>);

impl Results {
    /// Parses what the benchmarks have printed.
    pub fn from_rows(text: &str) -> Result<Results> {
        text.lines().map(Record::from_row).collect::<Result<_>>().map(Results)
    }

    pub fn from_csv(bytes: &[u8]) -> Result<Results> {
        let mut records = Vec::new();
        for line in csv::Reader::from_reader(bytes).records() {
            let line = line?;
            let cells: Vec<&str> = line.iter().collect();
            let fsync = line.get(1).and_then(Fsync::parse).ok_or("invalid value of `fsync`")?;
            records.push(Record::new(cells[0], fsync, &cells[2..])?);
        }
        Ok(Results(records))
    }

    pub fn to_csv(&self) -> Result<Vec<u8>> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        writer.write_record(COLUMNS)?;
        for record in &self.0 {
            let Record { name, fsync, ours, baseline, notes, .. } = record;
            let ratio = record.ratio_text();
            writer.write_record([name, fsync.label(), ours, baseline, &ratio, notes])?;
        }
        Ok(writer.into_inner()?)
    }

    /// The only record whose name matches `pattern` and whose baseline contains `baseline`.
    pub fn find(&self, pattern: &str, baseline: &str, fsync: Fsync) -> Result<&Record> {
        let is_wanted = |it: &&Record| {
            it.fsync == fsync && it.capture(pattern).is_some() && it.baseline.contains(baseline)
        };
        let found: Vec<&Record> = self.0.iter().filter(is_wanted).collect();
        match found[..] {
            [record] => Ok(record),
            _ => Err(format!("{} rows match \"{pattern}, {}\"", found.len(), fsync.label()).into()),
        }
    }

    /// The records that have a ratio, the lowest first.
    pub fn ranked(&self) -> Vec<&Record> {
        let mut ranked: Vec<&Record> = self.0.iter().filter(|it| it.ratio.is_some()).collect();
        ranked.sort_by(|a, b| a.ratio.partial_cmp(&b.ratio).expect("ratios are finite"));
        ranked
    }
}
