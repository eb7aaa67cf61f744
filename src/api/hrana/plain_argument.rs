//! An argument as a plain JSON value. `import` sends these, because parsing values with types takes longer than
//! inserting them.

use std::fmt;

use base64::Engine as _;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, Visitor};

use super::blob::BASE64;
use crate::change::Value;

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
        i64::try_from(n).map(Value::Integer).map_err(|_| E::custom("an integer is too large"))
    }

    fn visit_f64<E>(self, x: f64) -> Result<Value, E> {
        Ok(Value::Real(x))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
        #[derive(Deserialize)]
        struct EncodedBlob {
            base64: String,
        }
        let blob = EncodedBlob::deserialize(MapAccessDeserializer::new(map))?;
        let bytes = BASE64.decode(blob.base64);
        bytes.map(Value::Blob).map_err(|_| A::Error::custom("a blob is not valid base64"))
    }
}
