//! Tokens whose hashes and scopes are listed in a file.
//!
//! ```text
//! # NAME  SCOPES  SHA-256 of the token, in hex  [expires=DATE]
//! web     main:read,write;orders:read  9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
//! reader  *:replicate  2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae  expires=2027-01-31
//! # revoked: leaver fcde2b2edba56bf408601fb721fe9b5c338d10ee429ea04fae5511b68fbf8fb9
//! ```
//!
//! The file holds only hashes, so reading it grants no access. A token must be long and random: `syncline token
//! create` makes one. The lookup compares all hashes in constant time.
//!
//! The file is checked every half second and reloaded when it changes, which revokes removed tokens. An unreadable
//! file is logged, and the previous tokens stay valid.
//!
//! A missing line may only mean that the file is old, so `token revoke` leaves a record, which a cluster passes on to
//! all its nodes. The record is a comment, so that older releases can read the file.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use subtle::{ConditionallySelectable, ConstantTimeEq};
use syncline_base::change::{Timestamp, hex};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::reloading::{self, Observer, Reloading, WatchedFiles};
use syncline_engine::{ListedToken, TokenId, TokenList};

use super::grants::Grants;
use super::principal::{Identity, Principal};

/// Begins the record of a revoked token.
const REVOKED_PREFIX: &str = "# revoked: ";

/// Why a token that has such a record is refused.
pub(super) const REVOKED: &str = "this token was revoked";

/// One line of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The holder's name.
    pub name: String,
    /// What it may do.
    pub grants: Grants,
    /// The token's hash.
    pub hash: [u8; 32],
    /// Until when it is good.
    pub expires: Option<Timestamp>,
}

/// A token with a prefix that secret scanners can recognize. It ends with the time, which its hash then vouches for.
pub fn new_token(random: &[u8; 32], now: Timestamp) -> String {
    format!("slt_{}{:016x}", hex::text(random), now.0)
}

/// None for a token of an older release, or one that was made by hand.
fn issued_at(token: &str) -> Option<Timestamp> {
    let time = token.strip_prefix("slt_")?.get(64..).filter(|time| time.len() == 16)?;
    u64::from_str_radix(time, 16).ok().map(Timestamp)
}

/// The hash of a token, as the file has it.
pub fn hash_of(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

impl Entry {
    /// Parses a line; `None` for a comment. An error never quotes the input, which may be a token.
    pub(crate) fn read(line: &str) -> Result<Option<Entry>, &'static str> {
        let mut words = line.split_whitespace();
        let name = match words.next() {
            None => return Ok(None),
            Some(word) if word.starts_with('#') => return Ok(None),
            Some(name) => name.to_owned(),
        };
        let scopes = words.next().ok_or("has a name and nothing else")?;
        if hash_in(scopes).is_some() {
            return Err("has no scopes before its hash");
        }
        let grants = Grants::parse(scopes)?;
        let hash =
            words.next().and_then(hash_in).ok_or("has no SHA-256 in hex after its scopes")?;
        let mut expires = None;
        // `sha256sum` puts a dash behind it.
        for word in words.filter(|word| *word != "-") {
            let date = word.strip_prefix("expires=").ok_or("has unexpected text after its hash")?;
            expires = Some(date.parse().map_err(|()| "has an `expires=` that is not a date")?);
        }
        Ok(Some(Entry { name, grants, hash, expires }))
    }

    /// The line that replaces this one when the token is revoked.
    pub(super) fn revocation(&self) -> String {
        format!("{REVOKED_PREFIX}{} {}\n", self.name, hex::text(&self.hash))
    }

    fn listed(&self) -> ListedToken {
        ListedToken {
            id: TokenId::of(&self.hash),
            name: self.name.clone(),
            scopes: self.grants.to_string(),
            expires: self.expires,
        }
    }

    /// Whether the token has expired at `now`.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

impl std::fmt::Display for Entry {
    /// As a line of the file.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {}", self.name, self.grants, hex::text(&self.hash))?;
        self.expires.iter().try_for_each(|expires| write!(f, " expires={expires}"))
    }
}

/// The token that a line revokes, if it is such a record.
fn revoked_in(line: &str) -> Option<TokenId> {
    let hash = line.trim_start().strip_prefix(REVOKED_PREFIX)?.split_whitespace().nth(1)?;
    Some(TokenId::of(&hash_in(hash)?))
}

pub struct TokenTable {
    /// Without those that the file revokes.
    entries: Vec<(Entry, Principal)>,
    list: Arc<TokenList>,
}

impl TokenTable {
    pub(crate) fn read(text: &str) -> Result<TokenTable> {
        let mut entries = Vec::new();
        for (at, line) in text.lines().enumerate() {
            let entry = Entry::read(line).map_err(|why| unreadable(at + 1, why))?;
            entries.extend(entry.map(|entry| {
                let (identity, grants) = (Identity::Token(entry.hash), entry.grants.clone());
                let principal = Principal::new(&entry.name, identity, grants);
                (entry, principal)
            }));
        }
        let revoked: BTreeSet<_> = text.lines().filter_map(revoked_in).collect();
        entries.retain(|(entry, _)| !revoked.contains(&TokenId::of(&entry.hash)));
        let accepted = entries.iter().map(|(entry, _)| entry.listed()).collect();
        Ok(TokenTable { entries, list: Arc::new(TokenList { accepted, revoked }) })
    }

    pub(crate) fn into_entries(self) -> Vec<Entry> {
        self.entries.into_iter().map(|(entry, _)| entry).collect()
    }

    /// Compares every hash in constant time, so that timing does not reveal the match.
    fn find(&self, shown: &[u8; 32]) -> Option<&(Entry, Principal)> {
        let mut found = 0u32;
        for (at, (entry, _)) in (1u32..).zip(&self.entries) {
            found.conditional_assign(&at, entry.hash.ct_eq(shown));
        }
        self.entries.get((found as usize).checked_sub(1)?)
    }
}

/// The accepted tokens; clones share them.
#[derive(Clone)]
pub struct Tokens(Reloading<TokenTable>);

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tokens({})", self.0.get().entries.len())
    }
}

impl Tokens {
    /// Reads a file, and reads it again when it changes.
    pub fn from_file(file: &Path) -> Result<Tokens> {
        let file = file.to_owned();
        let watched = WatchedFiles::new(vec![file.clone()]);
        let read = move || TokenTable::read(&text_of(&file)?);
        Ok(Tokens(Reloading::new(read()?).watching("the tokens file", watched, read)))
    }

    /// Reads a file's text.
    pub fn read(text: &str) -> Result<Tokens> {
        Ok(Tokens(Reloading::new(TokenTable::read(text)?)))
    }

    /// Reads the file again.
    pub fn reload(&self) -> Result<()> {
        self.0.reload()
    }

    pub(super) fn observe(&self, observer: Observer) {
        self.0.observe(observer);
    }

    /// What the file says, for the other nodes of a cluster.
    pub(super) fn list(&self) -> Arc<TokenList> {
        self.0.get().list.clone()
    }

    /// The token's holder, or the reason for refusing it.
    pub(crate) fn holder(&self, token: &str, now: Timestamp) -> Result<Principal, &'static str> {
        let (table, hash) = (self.0.get(), hash_of(token));
        match table.find(&hash) {
            None if table.list.revoked.contains(&TokenId::of(&hash)) => Err(REVOKED),
            None => Err("the token is wrong: this node does not know it"),
            Some((entry, _)) if entry.has_expired(now) => Err("this token has expired"),
            Some((_, principal)) => Ok(principal.clone().issued_at(issued_at(token))),
        }
    }
}

const HINT: &str = "`syncline token create NAME --scope DATABASE:SCOPE --file FILE` writes a line: a name, its \
                   scopes, and the token's SHA-256";

fn text_of(file: &Path) -> Result<String> {
    reloading::read_text(file).map_err(|e| {
        Error::invalid(codes::TOKENS_FILE, format!("{} cannot be read: {e}", file.display())).hint(
            reloading::next_step(
                &e,
                "auth.tokens_file names the tokens file; `syncline token create` makes it",
            ),
        )
    })
}

fn unreadable(line: usize, why: &str) -> Error {
    Error::invalid(codes::TOKENS_FILE, format!("line {line} of the tokens file: it {why}"))
        .hint(HINT)
}

fn hash_in(word: &str) -> Option<[u8; 32]> {
    hex::bytes(word)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::grants::Scopes;

    /// The hash of `test`.
    const HASH: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
    const NOW: Timestamp = Timestamp(1_700_000_000_000_000);

    #[test]
    fn only_listed_tokens_come_in() {
        let tokens = Tokens::read(&format!("# who\n\na main:read {HASH}  -\n")).unwrap();
        let holder = tokens.holder("test", NOW).unwrap();
        assert_eq!(holder.name(), "a");
        assert!(holder.on("main").has(Scopes::READ) && !holder.on("main").has(Scopes::WRITE));
        for other in ["", "tes", "test ", HASH] {
            assert!(tokens.holder(other, NOW).is_err(), "{other}");
        }
        assert_eq!(format!("{tokens:?}"), "Tokens(1)");
    }

    #[test]
    fn a_record_of_revocation_outranks_the_tokens_line() {
        let line = format!("a main:read {HASH}\n");
        let record = format!("# revoked: a {HASH}\n");
        for text in [format!("{line}{record}"), format!("{record}{line}")] {
            assert_eq!(Tokens::read(&text).unwrap().holder("test", NOW), Err(REVOKED));
        }
    }

    #[test]
    fn each_has_its_own_name_and_its_end() {
        let of = |token: &str| hex::text(&hash_of(token));
        let text = format!(
            "a *:read {}\nb *:read {} expires=2023-11-14T22:13:20Z\nc *:read {} expires=2023-11-15\n",
            of("ta"),
            of("tb"),
            of("tc"),
        );
        let tokens = Tokens::read(&text).unwrap();
        assert_eq!(tokens.holder("ta", NOW).unwrap().name(), "a");
        assert_eq!(tokens.holder("tb", NOW), Err("this token has expired"));
        assert_eq!(tokens.holder("tb", Timestamp(NOW.0 - 1)).unwrap().name(), "b");
        assert_eq!(tokens.holder("tc", NOW).unwrap().name(), "c");
    }

    #[test]
    fn what_is_no_line_is_refused_and_not_repeated() {
        let short = format!("a {HASH}");
        let late = format!("a main:read {HASH} expires=soon");
        let more = format!("a main:read {HASH} secret");
        for wrong in
            ["my-secret-token", "a my-secret-token", "a main:read 9f86d081", &short, &late, &more]
        {
            let error = Tokens::read(wrong).unwrap_err();
            assert_eq!(error.code(), "TOKENS_FILE");
            assert!(!error.to_string().contains("secret-"), "{error}");
        }
        assert!(Tokens::read(&short).unwrap_err().message().contains("no scopes"));
    }

    #[test]
    fn a_changed_file_is_read_again_and_a_broken_one_is_not_taken() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        std::fs::write(&path, format!("a main:read {HASH}\n")).unwrap();
        let tokens = Tokens::from_file(&path).unwrap();
        std::fs::write(&path, "broken").unwrap();
        assert!(tokens.reload().is_err());
        assert!(tokens.holder("test", NOW).is_ok());
        std::fs::remove_file(&path).unwrap();
        assert!(tokens.reload().is_err());
        assert!(tokens.holder("test", NOW).is_ok());
        std::fs::write(&path, "# nobody\n").unwrap();
        assert!(tokens.reload().is_ok());
        assert!(tokens.holder("test", NOW).is_err());
    }
}
