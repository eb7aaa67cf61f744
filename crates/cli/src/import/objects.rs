//! Splits JSON text into objects, and holds one of them in memory.
//!
//! The objects may stand one to a line, spread over several lines, or in arrays. Only their bounds are found here;
//! `serde_json` parses each one. Its own stream reader takes no array, and has no limit on an object's size.

use std::io::{BufRead, ErrorKind};

use super::records::{LONGEST, Malformed};

/// One object, without the white space between its tokens.
pub(crate) struct Object<'a> {
    pub text: &'a str,
    /// The line it begins on.
    pub line: u64,
    /// The bytes that it took in the file.
    pub size: usize,
    /// Whether it stands in an array.
    pub is_element: bool,
}

/// What may come next, outside an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    ObjectOrArray,
    ElementOrEnd,
    Element,
    CommaOrEnd,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Structure,
    /// After white space, which must not join two words.
    Space,
    String,
    Escape,
}

pub(crate) struct ObjectReader<R> {
    input: R,
    expected: Expected,
    line: u64,
    text: Vec<u8>,
    size: usize,
}

impl<R: BufRead> ObjectReader<R> {
    /// `input` must be valid UTF-8.
    pub fn new(input: R) -> Self {
        ObjectReader {
            input,
            expected: Expected::ObjectOrArray,
            line: 1,
            text: Vec::new(),
            size: 0,
        }
    }

    pub fn next(&mut self) -> Result<Option<Object<'_>>, Malformed> {
        self.size = 0;
        if !self.find_object()? {
            return Ok(None);
        }
        let line = self.line;
        self.read_object()?;
        let text = std::str::from_utf8(&self.text).expect("the input is UTF-8");
        Ok(Some(Object {
            text,
            line,
            size: self.size,
            is_element: self.expected == Expected::CommaOrEnd,
        }))
    }

    /// Reads up to and including the next `{`. Returns false at the end of the text.
    fn find_object(&mut self) -> Result<bool, Malformed> {
        use Expected::{CommaOrEnd, Element, ElementOrEnd, ObjectOrArray};
        loop {
            let Some(byte) = self.byte()? else {
                return match self.expected {
                    ObjectOrArray => Ok(false),
                    _ => Err(wrong(self.line, "ends within an array", "is the file complete?")),
                };
            };
            self.expected = match (self.expected, byte) {
                (same, b' ' | b'\t' | b'\r' | b'\n') => same,
                (ObjectOrArray, b'{') => return Ok(true),
                (ElementOrEnd | Element, b'{') => {
                    self.expected = CommaOrEnd;
                    return Ok(true);
                }
                (ObjectOrArray, b'[') => ElementOrEnd,
                (ElementOrEnd | CommaOrEnd, b']') => ObjectOrArray,
                (CommaOrEnd, b',') => Element,
                (Element, b']') | (ObjectOrArray, b',') => {
                    let hint = "remove it: commas stand only between the objects of an array";
                    return Err(wrong(self.line, "has a comma too many", hint));
                }
                (CommaOrEnd, _) => {
                    return Err(wrong(self.line, "lacks a comma or `]` after an object", ""));
                }
                _ => {
                    let hint =
                        r#"each row is an object, such as {"id": 1}; --csv reads a CSV file"#;
                    return Err(wrong(
                        self.line,
                        "does not have a JSON object where a row is expected",
                        hint,
                    ));
                }
            };
        }
    }

    fn read_object(&mut self) -> Result<(), Malformed> {
        let line = self.line;
        let endless =
            |what| wrong(line, what, "is a quote or a brace missing, or the file incomplete?");
        self.text.clear();
        self.text.push(b'{');
        let (mut depth, mut within) = (1_usize, Within::Structure);
        while depth > 0 {
            let byte = self.byte()?.ok_or_else(|| endless("begins an object that does not end"))?;
            if self.text.len() >= LONGEST {
                return Err(endless("begins an object of more than 64 MiB"));
            }
            within = match (within, byte) {
                (Within::String, b'\n') => {
                    return Err(endless("begins an object with a string that does not end"));
                }
                (Within::String, b'\\') => Within::Escape,
                (Within::String, b'"') => Within::Structure,
                (Within::String | Within::Escape, _) => Within::String,
                (_, b' ' | b'\t' | b'\r' | b'\n') => {
                    within = Within::Space;
                    continue;
                }
                (_, b'"') => Within::String,
                (_, b'{') => {
                    depth += 1;
                    Within::Structure
                }
                (_, b'}') => {
                    depth -= 1;
                    Within::Structure
                }
                (Within::Space, _)
                    if is_in_word(byte) && self.text.last().is_some_and(|it| is_in_word(*it)) =>
                {
                    self.text.push(b' ');
                    Within::Structure
                }
                _ => Within::Structure,
            };
            self.text.push(byte);
        }
        Ok(())
    }

    #[inline]
    fn byte(&mut self) -> Result<Option<u8>, Malformed> {
        let byte = loop {
            match self.input.fill_buf() {
                Ok([]) => return Ok(None),
                Ok([byte, ..]) => break *byte,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(Malformed::unreadable(self.line, &error)),
            }
        };
        self.input.consume(1);
        self.size += 1;
        self.line += u64::from(byte == b'\n');
        Ok(Some(byte))
    }
}

/// Whether the byte may be part of a number, `true`, `false` or `null`.
fn is_in_word(byte: u8) -> bool {
    !b"{}[]:,\"".contains(&byte)
}

fn wrong(line: u64, what: &str, hint: &'static str) -> Malformed {
    Malformed { line, what: what.into(), hint: hint.into() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::text::TextReader;

    fn all(text: &[u8]) -> Result<Vec<String>, Malformed> {
        let text = TextReader::new(text, encoding_rs::UTF_8);
        let mut reader = ObjectReader::new(std::io::BufReader::new(text));
        let mut objects = Vec::new();
        while let Some(object) = reader.next()? {
            objects.push(object.text.to_owned());
        }
        Ok(objects)
    }

    #[test]
    fn what_is_malformed_is_refused_with_its_line() {
        for (text, line, words) in [
            (&b"{}\n7"[..], 2, "does not have a JSON object"),
            (b"[[1]]", 1, "does not have a JSON object"),
            (b"[{},\n]", 2, "has a comma"),
            (b"[{}\n{}]", 2, "lacks a comma"),
            (b"[{},\n{}", 2, "ends within an array"),
            (b"{}\n{\"a\": {}\n{}\n", 2, "does not end"),
            (b"{}\n{\"a\": \"x}\n{\"a\": 1}", 2, "string that does not end"),
            (b"\n{\"a\": \"\xe9\"}", 2, "not UTF-8"),
        ] {
            let wrong = all(text).unwrap_err();
            assert!(wrong.line == line && wrong.what.contains(words), "{text:?}: {wrong:?}");
        }
    }

    proptest! {
        #[test]
        fn every_layout_gives_the_same_objects(texts in prop::collection::vec(r#"[{}\[\]," \n\\aé]{0,6}"#, 0..5)) {
            let rows = Vec::from_iter(texts.iter().map(|text| json!({text: [1, {"b": text}, null]})));
            let compact = Vec::from_iter(rows.iter().map(Value::to_string));
            let pretty = rows.iter().map(|row| format!("{row:#}")).collect::<String>();
            for text in [compact.join("\r\n"), json!(rows).to_string(), format!("{:#}", json!(rows)), pretty] {
                prop_assert_eq!(&all(text.as_bytes()).unwrap(), &compact);
            }
        }

        /// Removing white space must not make malformed text valid.
        #[test]
        fn an_object_keeps_its_meaning(value in r#"[12 \-.e,\[\]"]{0,7}"#) {
            let text = format!(r#"{{"a":{value}}}"#);
            let ours = all(text.as_bytes()).ok().and_then(|it| serde_json::from_str::<Value>(&it[0]).ok());
            prop_assert_eq!(ours, serde_json::from_str::<Value>(&text).ok());
        }
    }
}
