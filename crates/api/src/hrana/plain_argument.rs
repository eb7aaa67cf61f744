//! An argument as a plain JSON value. `import` sends these, because parsing values with types takes longer than
//! inserting them.

use std::fmt;

use base64::Engine as _;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use syncline_base::change::Value;

use super::blob::BASE64;

const TOO_LARGE: &str = "a plain number is too large; send it as text, or with the type float";

#[derive(Debug)]
pub(super) struct PlainArgument(pub Value);

impl<'de> Deserialize<'de> for PlainArgument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PlainVisitor).map(PlainArgument)
    }
}

struct PlainVisitor;

impl<'de> Visitor<'de> for PlainVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null, a number, a string or a blob")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_i64<E>(self, n: i64) -> Result<Value, E> {
        Ok(Value::Integer(n))
    }

    fn visit_u64<E: Error>(self, n: u64) -> Result<Value, E> {
        i64::try_from(n).map(Value::Integer).map_err(|_| E::custom(TOO_LARGE))
    }

    fn visit_f64<E: Error>(self, x: f64) -> Result<Value, E> {
        // The parser also gives an integer beyond 64 bits as a real, which has lost digits.
        if x.abs() >= i64::MAX as f64 {
            return Err(E::custom(TOO_LARGE));
        }
        Ok(Value::Real(x))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
        #[derive(Deserialize)]
        #[serde(tag = "type", rename_all = "lowercase")]
        enum TypedArgument {
            Float { value: f64 },
            Blob { base64: String },
        }
        match TypedArgument::deserialize(MapAccessDeserializer::new(map))? {
            TypedArgument::Float { value } => Ok(Value::Real(value)),
            TypedArgument::Blob { base64 } => {
                let bytes = BASE64.decode(base64);
                bytes.map(Value::Blob).map_err(|_| A::Error::custom("a blob is not valid base64"))
            }
        }
    }
}
