//! Serializes an optional key as hexadecimal text, for `#[serde(with)]`.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use syncline_base::change::hex;

use super::Key;

pub(crate) fn serialize<S: Serializer>(key: &Option<Key>, to: S) -> Result<S::Ok, S::Error> {
    key.as_deref().map(hex::text).serialize(to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Key>, D::Error> {
    Option::<String>::deserialize(from)?.as_deref().map(read).transpose()
}

fn read<E: Error>(text: &str) -> Result<Key, E> {
    hex::bytes(text).ok_or_else(|| E::custom("not hexadecimal"))
}

/// The same for a key that is always present.
pub(crate) mod required {
    use super::{Deserialize, Deserializer, Key, Serializer, hex, read};

    pub fn serialize<S: Serializer>(key: &Key, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::text(key))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Key, D::Error> {
        read(&String::deserialize(from)?)
    }
}
