//! Fields that were added to a message after its first release. Postcard has no names or tags, so they come last.

use serde::{Deserialize, Deserializer};

/// Reads a field at the end of a message. A release from before that field does not send it, and ignores it.
pub fn if_sent<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    rest: D,
) -> Result<Option<T>, D::Error> {
    Ok(Option::deserialize(rest).unwrap_or(None))
}
