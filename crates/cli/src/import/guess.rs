//! Infers a column's type from its values.
//!
//! One non-numeric value (`n/a`, a total, a decimal comma) makes a column TEXT, and sums over it are then silently
//! wrong. So the import reports that value and the option that would parse it.

use syncline_base::quoting::printable;

use super::kinds::{Decimal, Fit, ImportType, fit};
use super::options::types_option;

/// How much of a value is shown.
const SHOWN: usize = 40;

#[derive(Debug, Clone, Default)]
pub(crate) struct Guess {
    /// The type, if values are read as asked for.
    asked: Narrowest,
    /// The type under each decimal separator.
    comma: Narrowest,
    point: Narrowest,
    numbers: u64,
    others: u64,
    /// The first non-numeric value and its line.
    first: Option<(String, u64)>,
    /// One looks like a number and would lose digits as one: the column is text on purpose.
    codes: bool,
    /// The first that is a number or a code, such as `12E4`, and its line.
    doubtful: Option<(String, u64)>,
    /// The first number with a point and its line, unless the user has named the decimal separator.
    with_point: Option<(String, u64)>,
    commas: Commas,
}

/// What the commas within a column's numbers can mean.
#[derive(Debug, Clone, Copy, Default)]
struct Commas {
    /// As in `1,5` or `12,- €`.
    only_decimal: bool,
    /// As in `1,250`.
    either: bool,
    /// As in `1,2,3` or `1,234.50`.
    never_decimal: bool,
}

impl Commas {
    /// Counts a number that may have a currency before it, and a unit behind it.
    fn see(&mut self, text: &str) {
        const MAX_CURRENCY_BYTES: usize = 5;
        if text.len() > SHOWN || !text.contains(',') {
            return;
        }
        let (currency, rest) = text.split_at(text.find(|c: char| c.is_ascii_digit()).unwrap_or(0));
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ',');
        let (number, unit) = rest.split_at(end.unwrap_or(rest.len()));
        let is_currency =
            currency.len() <= MAX_CURRENCY_BYTES && !currency.contains(char::is_lowercase);
        if !is_currency || !number.contains(',') || unit.contains(|c: char| c.is_ascii_digit()) {
            return;
        }
        let is_number = |decimal| ValueTraits::of(number, Some(decimal)).is_real;
        if number.ends_with(',') {
            self.only_decimal |= unit.starts_with(['-', '–']);
        } else if !is_number(Decimal::Comma) {
            self.never_decimal = true;
        } else if is_number(Decimal::Point) {
            self.either = true;
        } else {
            self.only_decimal = true;
        }
    }
}

/// On short texts, this loop is faster than `contains`.
fn has_separator(text: &str) -> bool {
    text.bytes().any(|byte| matches!(byte, b',' | b'.'))
}

/// Whether a field of the first line is a number or a date rather than a name.
pub(crate) fn looks_like_data(text: &str) -> bool {
    let text = text.trim().trim_start_matches(['-', '+']);
    text.starts_with(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_digit() || ".,-/: TZ+".contains(c))
}

impl Guess {
    pub fn see(&mut self, text: &str, line: u64, decimal: Option<Decimal>) {
        let value = ValueTraits::of(text, decimal);
        self.asked.see(value);
        let is_plain_integer = value.is_integer && decimal.is_none();
        for (read, decimal) in
            [(&mut self.comma, Decimal::Comma), (&mut self.point, Decimal::Point)]
        {
            let matters = !is_plain_integer && !read.is_text() && Decimal::matters(text);
            read.see(if matters { ValueTraits::of(text, Some(decimal)) } else { value });
        }
        self.codes |= value.is_code;
        let shown = || (printable(text).chars().take(SHOWN).collect(), line);
        if value.is_doubtful {
            self.doubtful.get_or_insert_with(shown);
        }
        if decimal.is_none() && has_separator(text) {
            if value.is_real && text.contains('.') {
                self.with_point.get_or_insert_with(shown);
            }
            self.commas.see(text);
        }
        match value.is_integer || value.is_real {
            true => self.numbers += 1,
            false => {
                self.others += 1;
                self.first.get_or_insert_with(shown);
            }
        }
    }

    /// The type; text if nothing was seen.
    pub fn kind(&self) -> ImportType {
        self.asked.kind()
    }

    /// The type if a comma is the decimal separator.
    pub fn kind_with_comma(&self) -> ImportType {
        self.comma.kind()
    }

    pub fn is_empty(&self) -> bool {
        self.numbers + self.others == 0
    }

    /// Whether no value speaks against a decimal comma.
    pub fn allows_decimal_commas(&self) -> bool {
        self.with_point.is_none() && !self.commas.never_decimal && !self.comma.is_text()
    }

    /// Takes a value beyond the sample, if it tells what a point means. Most values cost only a search.
    pub fn watch_separators(&mut self, text: &str, line: u64) {
        if !has_separator(text) {
            return;
        }
        self.commas.see(text);
        if self.may_be_ambiguous() && text.contains('.') && ValueTraits::of(text, None).is_real {
            self.see(text, line, None);
        }
    }

    /// Whether the values are numbers, and no point among them can only be a decimal one.
    pub fn may_be_ambiguous(&self) -> bool {
        !self.asked.is_text() && !self.comma.is_text()
    }

    /// Whether a value has a comma that can only be a decimal one, and none contradicts it.
    pub fn has_decimal_commas(&self) -> bool {
        self.commas.only_decimal && !self.commas.never_decimal
    }

    /// Whether the values can be read with a decimal comma, such as `1,250` or `1.200.000`.
    pub fn may_have_decimal_commas(&self) -> bool {
        let Commas { only_decimal, either, never_decimal } = self.commas;
        only_decimal
            || (either && !never_decimal)
            || (!self.comma.is_text() && self.point.is_text())
    }

    /// Whether the values are numbers, and one has a point that can only be a decimal one.
    pub fn has_decimal_points(&self) -> bool {
        self.with_point.is_some() && !self.asked.is_text() && self.comma.is_text()
    }

    /// A value such as `2.500` and its line, if every point in the column could also separate thousands.
    pub fn ambiguous_point(&self) -> Option<&(String, u64)> {
        self.with_point.as_ref().filter(|_| self.may_be_ambiguous())
    }

    /// Why a column of numbers is text, and what makes numbers of them.
    pub fn note(&self, column: &str) -> Option<String> {
        let numbers = |read: &Narrowest| read.kind() != ImportType::Text;
        let option = match (numbers(&self.comma), numbers(&self.point)) {
            _ if numbers(&self.asked) => return None,
            _ if self.asked.is_undecided() => return self.code_or_number(column),
            (true, true) => "--decimal , or --decimal .",
            (true, false) => "--decimal ,",
            (false, true) => "--decimal .",
            (false, false) => return self.outlier(column),
        };
        Some(format!(
            "{column}: its numbers contain separators and stay text; {option} reads them as numbers"
        ))
    }

    /// Reports the ambiguous value that kept the column text.
    fn code_or_number(&self, column: &str) -> Option<String> {
        let (first, line) = self.doubtful.as_ref()?;
        Some(format!(
            "{column}: its values stay text, since {first:?} on line {line} may be a code; {} reads them as numbers",
            types_option(column, "REAL")
        ))
    }

    /// Reports the value that makes a mostly numeric column text.
    fn outlier(&self, column: &str) -> Option<String> {
        let (first, line) = self.first.as_ref()?;
        (!self.codes && self.numbers > self.others).then(|| {
            format!(
                "{column}: its numbers stay text, since {first:?} on line {line} is not a number; --null \
                 reads such a value as NULL, and {} keeps it among numbers",
types_option(column, "REAL")
            )
        })
    }
}

#[derive(Debug, Clone, Copy)]
struct ValueTraits {
    is_integer: bool,
    /// A double holds it.
    is_real: bool,
    /// It looks like a number, and would lose digits as one.
    is_code: bool,
    /// It is a number where others have decimals, and may be a code elsewhere.
    is_doubtful: bool,
}

impl ValueTraits {
    fn of(text: &str, decimal: Option<Decimal>) -> ValueTraits {
        /// A double holds any number of so many digits.
        const SAFE: usize = 15;
        let found = fit(ImportType::Integer, text, decimal);
        let is_integer = matches!(found, Fit::Integer(_));
        let is_altered = found == Fit::Altered;
        let is_real = match is_integer && text.len() > SAFE || is_altered {
            true => matches!(fit(ImportType::Real, text, decimal), Fit::Real(_)),
            false => is_integer || matches!(found, Fit::Real(_)),
        };
        let is_doubtful = is_altered && is_real;
        ValueTraits { is_integer, is_real, is_code: is_altered && !is_real, is_doubtful }
    }
}

/// The narrowest kind that holds all values seen.
#[derive(Debug, Clone, Copy, Default)]
struct Narrowest {
    kind: Option<ImportType>,
    /// Some integer does not fit a double exactly.
    wide: bool,
    /// One of the numbers may be a code.
    doubtful: bool,
    /// One of the numbers has decimals, or a signed exponent: it is no code.
    sure: bool,
}

impl Narrowest {
    fn see(&mut self, value: ValueTraits) {
        self.doubtful |= value.is_doubtful;
        self.sure |= value.is_real && !value.is_integer && !value.is_doubtful;
        self.kind = Some(match self.kind {
            Some(ImportType::Text) => ImportType::Text,
            None | Some(ImportType::Integer) if value.is_integer => {
                self.wide |= !value.is_real;
                ImportType::Integer
            }
            _ if value.is_real && !self.wide => ImportType::Real,
            _ => ImportType::Text,
        });
    }

    /// No further value can change that.
    fn is_text(self) -> bool {
        self.kind == Some(ImportType::Text)
    }

    /// Whether all values could be either numbers or codes.
    fn is_undecided(self) -> bool {
        self.kind == Some(ImportType::Real) && self.doubtful && !self.sure
    }

    fn kind(self) -> ImportType {
        match self.kind {
            Some(kind) if !self.is_undecided() => kind,
            _ => ImportType::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(values: &[&str], decimal: Option<Decimal>) -> Guess {
        let mut guess = Guess::default();
        values.iter().zip(2..).for_each(|(value, line)| guess.see(value, line, decimal));
        guess
    }

    #[test]
    fn types_are_found_so_that_no_digit_is_lost() {
        use ImportType::*;
        for (values, kind) in [
            (&["1", "-20", "0"][..], Integer),
            (&["9223372036854775807", "-9223372036854775808"], Integer),
            (&["9223372036854775808"], Text),
            (&["007"], Text),
            (&["1", "007"], Text),
            (&["+49301234567"], Text),
            (&["0301234567"], Text),
            (&["-0"], Text),
            (&["0.5", "-12.250", "1e-3"], Real),
            (&["1", "0.5"], Real),
            (&["0.5", "1"], Real),
            (&["10.357019999999999"], Real),
            (&["5e-324", "1.7976931348623157e308"], Real),
            (&["0.1234567890123456789"], Text),
            (&["12345678901234567890.5"], Text),
            (&["9007199254740993", "0.5"], Text),
            (&["0.5", "9007199254740993"], Text),
            (&["00.5"], Text),
            (&[".5", "-.25", "+1.5"], Real),
            (&["5."], Text),
            (&["1,5"], Text),
            (&["1e400"], Text),
            // Codes of articles, colours and airports.
            (&["12E4", "55E2"], Text),
            (&["314659", "557E90"], Text),
            (&["1e5", "0.5", "2."], Real),
            // As numpy writes 0.1, -0.0 and 2.0.
            (
                &[
                    "1.000000000000000056e-01",
                    "-0.000000000000000000e+00",
                    "2.000000000000000000e+00",
                ],
                Real,
            ),
            (&["0.10000000000000000555"], Real),
            (&["NaN", "Infinity"], Text),
            (&["0x10"], Text),
            (&[" 1", "2 "], Integer),
            (&["1", ""], Text),
            (&["2013-01-01"], Text),
            (&[], Text),
        ] {
            assert_eq!(seen(values, None).kind(), kind, "{values:?}");
        }
    }

    #[test]
    fn it_is_said_why_numbers_are_text() {
        for (values, words) in [
            (&["12,5", "1.234,50", "7"][..], Some("; --decimal , reads")),
            (&["1,234.50", "7.5"], Some("; --decimal . reads")),
            (&["−80.6", "12.5"], Some("; --decimal . reads")),
            (&["1,234"], Some("; --decimal , or --decimal . reads")),
            (&["7", "n/a", "7.5"], Some("since \"n/a\" on line 3 is not a number")),
            (&["7", "n/a", "unknown"], None),
            (&["7", "n/a", "8", "007"], None),
            (&["7", "7.5"], None),
            (
                &["314", "12E4"],
                Some("since \"12E4\" on line 3 may be a code; --types n=REAL reads"),
            ),
            (&["12E4", "A7"], None),
            (&["01.02.2024"], None),
            (&[], None),
        ] {
            let note = seen(values, None).note("n");
            assert_eq!(note.is_some(), words.is_some(), "{values:?}: {note:?}");
            assert!(note.unwrap_or_default().contains(words.unwrap_or_default()), "{values:?}");
        }
        let read = seen(&["12,5", "1.234,50"], Some(Decimal::Comma));
        assert_eq!((read.kind(), read.note("n")), (ImportType::Real, None));
    }
}
