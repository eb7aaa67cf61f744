//! JSON documents in one form: keys sorted, no blanks, numbers as decimals are written.
//!
//! Left out: objects in which a key is there twice. No engine that keeps documents in a form of its own keeps both.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Spells a number inside a document.
pub(super) type NumberForm = fn(&str) -> Option<String>;

/// The document in its canonical form; none if it is none.
pub(super) fn canonical(text: &str, number: NumberForm) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    write(&mut out, text.trim(), 0, number)?;
    Some(out)
}

/// Whether a document is only a number.
pub(super) fn is_number(text: &str) -> bool {
    matches!(text.trim_start().as_bytes(), [b'-' | b'0'..=b'9', ..])
}

const DEEPEST: usize = 100;

fn write(out: &mut String, text: &str, depth: usize, number: NumberForm) -> Option<()> {
    if depth > DEEPEST {
        return None;
    }
    match text.as_bytes().first()? {
        b'{' => {
            let Members(members) = serde_json::from_str(text).ok()?;
            out.push('{');
            for (i, (name, value)) in members.iter().enumerate() {
                separate(out, i);
                write!(out, "{}:", quoted(name)).ok()?;
                write(out, value.get(), depth + 1, number)?;
            }
            out.push('}');
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            out.push('[');
            for (i, value) in elements.iter().enumerate() {
                separate(out, i);
                write(out, value.get(), depth + 1, number)?;
            }
            out.push(']');
        }
        b'"' => out.push_str(&quoted(&serde_json::from_str::<String>(text).ok()?)),
        b'-' | b'0'..=b'9' => {
            serde_json::from_str::<&RawValue>(text).ok()?;
            out.push_str(&number(text)?);
        }
        _ => match text {
            "true" | "false" | "null" => out.push_str(text),
            _ => return None,
        },
    }
    Some(())
}

/// The members of an object by their names, each of which is there once.
struct Members<'a>(BTreeMap<String, &'a RawValue>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Members<'de>, D::Error> {
        struct Collect;
        impl<'de> Visitor<'de> for Collect {
            type Value = Members<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Members<'de>, M::Error> {
                let mut members = BTreeMap::new();
                while let Some((name, value)) = map.next_entry()? {
                    if members.insert(name, value).is_some() {
                        return Err(M::Error::custom("a key is there twice"));
                    }
                }
                Ok(Members(members))
            }
        }
        from.deserialize_map(Collect)
    }
}

fn separate(out: &mut String, i: usize) {
    if i > 0 {
        out.push(',');
    }
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("text can be written")
}

#[cfg(test)]
mod tests {
    fn canonical(text: &str) -> Option<String> {
        super::canonical(text, super::super::form::normal_decimal)
    }

    #[test]
    fn documents_have_one_form() {
        let form = |text: &str| canonical(text).unwrap();
        assert_eq!(
            form(r#" {"b": 1.50, "a": [true, null, "\u00e9"]} "#),
            r#"{"a":[true,null,"é"],"b":1.5}"#
        );
        assert_eq!(form("1e2"), form("100.0"));
        assert_eq!(form("-0"), "0");
        for wrong in [r#"{"a":1,"a":2}"#, "", "{", "[1,]", "nul", "\"", "{\"a\":}", "1 2", "01"] {
            assert_eq!(canonical(wrong), None, "{wrong}");
        }
        assert_eq!(canonical(&"[".repeat(100_000)), None);
    }
}
