//! Which names a database may have.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// Names that are paths of the API itself.
pub const RESERVED: [&str; 6] = ["v1", "v2", "v3", "health", "ready", "version"];

/// Refuses names that cannot stand in a path, or that the API needs itself.
pub fn check_name(name: &str) -> Result<()> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.');
    if RESERVED.contains(&name) {
        return Err(Error::invalid(
            codes::DATABASE_NAME_INVALID,
            format!("a database cannot be called {name:?}: that is a path of the API"),
        )
        .hint(format!("reserved are {}", RESERVED.join(", "))));
    }
    if name.is_empty() || name.len() > 100 || name.starts_with('.') || !name.bytes().all(plain) {
        return Err(Error::invalid(
            codes::DATABASE_NAME_INVALID,
            format!("a database cannot be called {name:?}"),
        )
        .hint("use 1 to 64 letters, digits, `_` and `-`; a name in the configuration may have 100, and `.`"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_the_api_are_no_database_names() {
        for name in RESERVED.into_iter().chain(["", ".", "..", "a/b", "a b", "é", "%41"]) {
            assert_eq!(check_name(name).unwrap_err().code(), "DATABASE_NAME_INVALID", "{name}");
        }
        for name in ["main", "orders-2", "a.b_c", "V2"] {
            check_name(name).unwrap();
        }
    }
}
