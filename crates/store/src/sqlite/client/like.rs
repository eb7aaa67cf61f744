//! LIKE for streams that say `PRAGMA case_sensitive_like = ON`.
//!
//! SQLite implements that PRAGMA by permanently replacing the connection's LIKE with a non-deterministic function,
//! which makes a schema with LIKE in an index or a generated column unreadable. The replacement here is deterministic
//! and reads the stream's setting at each call. It is registered on first use, because it disables index lookups by
//! prefix.
//!
//! Left out: what LIKE means in an index or a stored column. That must be the same for every stream and on every
//! copy, so a stream with this setting writes nothing where the schema has it ([`stored_like`]).

use std::ffi::{CStr, c_int, c_void};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::ffi;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::sqlite::raw::Db;

/// No pattern of LIKE and GLOB may be longer: the time of a match grows with its length times the text's, and nothing
/// can interrupt it.
pub(crate) const PATTERN_LIMIT: i32 = 1_000;

/// The setting of one connection, for the stream that uses it.
#[derive(Debug, Default)]
pub(crate) struct Like(Option<Arc<AtomicBool>>);

impl Like {
    pub fn is_case_sensitive(&self) -> bool {
        self.0.as_ref().is_some_and(|setting| setting.load(Ordering::Relaxed))
    }

    pub fn set_case_sensitive(&mut self, db: Db, on: bool) -> Result<()> {
        if self.0.is_none() && on {
            self.0 = Some(install(db)?);
        }
        if let Some(setting) = &self.0 {
            setting.store(on, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The error of a write under this setting where the schema has LIKE.
pub(crate) fn stored_like() -> Error {
    let message = "the schema uses LIKE in an index or a generated column, which cannot follow this stream's \
                   case_sensitive_like";
    Error::invalid(codes::LIKE_STORED, message)
        .hint("write with PRAGMA case_sensitive_like = OFF, and use GLOB to distinguish upper and lower case")
}

fn install(db: Db) -> Result<Arc<AtomicBool>> {
    let setting = Arc::new(AtomicBool::new(false));
    let flags = ffi::SQLITE_UTF8 | ffi::SQLITE_DETERMINISTIC | ffi::SQLITE_INNOCUOUS;
    for arguments in [2, 3] {
        let context = Arc::into_raw(setting.clone()).cast_mut().cast();
        // SAFETY: the name is NUL-terminated; SQLite calls `forget` once for each context, also if this fails.
        let rc = unsafe {
            ffi::sqlite3_create_function_v2(
                db.0,
                c"like".as_ptr(),
                arguments,
                flags,
                context,
                Some(like),
                None,
                None,
                Some(forget),
            )
        };
        if rc != ffi::SQLITE_OK {
            return Err(db.error(rc));
        }
    }
    Ok(setting)
}

unsafe extern "C" fn forget(context: *mut c_void) {
    // SAFETY: `install` gave it away by `into_raw`.
    drop(unsafe { Arc::from_raw(context.cast::<AtomicBool>()) });
}

unsafe extern "C" fn like(
    call: *mut ffi::sqlite3_context,
    count: c_int,
    arguments: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: SQLite passes `count` valid values, whose texts live until the function returns.
    unsafe {
        let text = |i: usize| {
            let text = ffi::sqlite3_value_text(*arguments.add(i));
            (!text.is_null()).then(|| CStr::from_ptr(text.cast()))
        };
        let escape = (count == 3).then(|| text(2));
        let (Some(pattern), Some(string), None | Some(Some(_))) = (text(0), text(1), escape) else {
            return;
        };
        let escape = escape.flatten();
        let setting = &*ffi::sqlite3_user_data(call).cast::<AtomicBool>();
        match matches(pattern, string, escape, setting.load(Ordering::Relaxed)) {
            Ok(found) => ffi::sqlite3_result_int(call, found.into()),
            Err(message) => ffi::sqlite3_result_error(call, message.as_ptr(), -1),
        }
    }
}

fn matches(
    pattern: &CStr,
    string: &CStr,
    escape: Option<&CStr>,
    exactly: bool,
) -> Result<bool, &'static CStr> {
    if pattern.count_bytes() > PATTERN_LIMIT as usize {
        return Err(c"LIKE or GLOB pattern too complex");
    }
    let escape = escape.map(|escape| String::from_utf8_lossy(escape.to_bytes()));
    if escape.as_ref().is_some_and(|escape| escape.chars().count() != 1) {
        return Err(c"ESCAPE expression must be a single character");
    }
    let escape = escape.and_then(|escape| escape.chars().next());
    let Some(pattern) = translated(&String::from_utf8_lossy(pattern.to_bytes()), escape, exactly)
    else {
        return Ok(false);
    };
    let pattern = pattern.as_ptr().cast();
    // SAFETY: both texts are NUL-terminated.
    let difference = unsafe {
        match exactly {
            true => ffi::sqlite3_strglob(pattern, string.as_ptr()),
            false => ffi::sqlite3_strlike(pattern, string.as_ptr(), u32::from('\\')),
        }
    };
    Ok(difference == 0)
}

/// The pattern as one of GLOB, which distinguishes upper and lower case, or of LIKE with a backslash as the escape
/// character; NUL-terminated. None if it ends with its own escape character: such a pattern matches nothing.
fn translated(pattern: &str, escape: Option<char>, to_glob: bool) -> Option<String> {
    let mut result = String::with_capacity(pattern.len() + 1);
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        let (c, is_escaped) = match escape == Some(c) {
            true => (characters.next()?, true),
            false => (c, false),
        };
        match (c, to_glob) {
            ('%', true) if !is_escaped => result.push('*'),
            ('_', true) if !is_escaped => result.push('?'),
            ('*' | '?' | '[', true) => result.extend(['[', c, ']']),
            ('%' | '_', false) if !is_escaped => result.push(c),
            ('%' | '_' | '\\', false) => result.extend(['\\', c]),
            _ => result.push(c),
        }
    }
    result.push('\0');
    Some(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rusqlite::Connection;

    /// What SQLite's own PRAGMA gives, on a connection that it may spoil.
    #[test]
    fn like_answers_as_sqlite_does_under_both_settings() {
        let (twin, ours) =
            (Connection::open_in_memory().unwrap(), Connection::open_in_memory().unwrap());
        let mut like = Like::default();
        let texts = [
            "abc", "ABC", "aBc", "", "a%c", "a_c", "a*c", "a?c", "a[c", "[abc]", "äÖ", "ÄÖ",
            "a\\%c", "12.5", "😀b",
        ];
        let patterns = [
            "abc", "A%", "%c", "a_c", "a\\%c", "a*c", "a?c", "a[c", "[abc]", "%%_", "ä%", "\\",
            "x\\", "1%", "_b", "%x%",
        ];
        for on in [false, true, false] {
            twin.execute_batch(&format!("PRAGMA case_sensitive_like = {}", u8::from(on))).unwrap();
            like.set_case_sensitive(Db::of(&ours), on).unwrap();
            for (text, pattern) in texts.iter().flat_map(|t| patterns.iter().map(move |p| (t, p))) {
                for sql in [
                    "SELECT ?1 LIKE ?2",
                    "SELECT ?1 LIKE ?2 ESCAPE '\\'",
                    "SELECT ?1 LIKE ?2 ESCAPE '%'",
                ] {
                    let ask = |db: &Connection| {
                        db.query_row(sql, [text, pattern], |row| row.get::<_, bool>(0))
                    };
                    assert_eq!(
                        ask(&twin).unwrap(),
                        ask(&ours).unwrap(),
                        "{text} {pattern} {sql} {on}"
                    );
                }
            }
        }
        let numbers =
            "SELECT 12.5 LIKE '12.5', 7 LIKE '7', NULL LIKE 'a' IS NULL, 'a' LIKE NULL IS NULL";
        ours.query_row(numbers, [], |row| {
            (0..4).for_each(|i| assert!(row.get::<_, bool>(i).unwrap()));
            Ok(())
        })
        .unwrap();
        assert!(ours.query_row("SELECT 'a' LIKE 'a' ESCAPE 'xy'", [], |_| Ok(())).is_err());
    }
}
