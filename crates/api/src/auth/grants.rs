//! What a caller may do, and where.
//!
//! ```text
//! ddl ──▶ write ──▶ read          admin ──▶ everything          replicate          feed          monitor
//! ```
//!
//! An arrow reads "includes". Scopes are given for a database by its name, for all names that begin with a prefix, or
//! for all with `*`. The spelling is the same everywhere (the file of tokens, a signed token's claim, the command line):
//! `main:read,write;tenant_*:read`. A database gets the scopes of every part that matches it.
//!
//! | scope | is for |
//! | --- | --- |
//! | `read` | SQL that reads |
//! | `write` | SQL that changes rows |
//! | `ddl` | SQL that changes the schema |
//! | `feed` | the change feed and its snapshots |
//! | `monitor` | metrics and status, but no row |
//! | `replicate` | other nodes, exports, `diff` and `sync`; it may also read the feed |
//! | `admin` | operators: everything |
//!
//! A part `site(COLUMN=VALUE)` binds the scopes to one site of a gateway's database. The binding is a part of the scopes,
//! and has no `:`, so that a release without sites rejects the token instead of ignoring the binding.
//!
//! Left out: scopes on tables and columns. A view hides nothing, since a caller that reads it may read its tables.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use syncline_engine::Rights;
use syncline_protocol::order::placement::name_in;
use syncline_sync::endpoint::site::Site;

use crate::names::check_name;

/// A set of scopes; what one includes is in the set, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Scopes(u8);

/// Each scope's name, its bit, and the bits of all that it includes.
const WORDS: [(&str, Scopes, Scopes); 7] = [
    ("read", Scopes::READ, Scopes(0b00001)),
    ("write", Scopes::WRITE, Scopes(0b00011)),
    ("ddl", Scopes::DDL, Scopes(0b00111)),
    ("replicate", Scopes::REPLICATE, Scopes(0b01000)),
    ("feed", Scopes::FEED, Scopes::FEED),
    ("monitor", Scopes::MONITOR, Scopes::MONITOR),
    ("admin", Scopes::ADMIN, Scopes::ALL),
];

impl Scopes {
    /// SQL that reads.
    pub const READ: Scopes = Scopes(0b00001);
    /// SQL that changes rows.
    pub const WRITE: Scopes = Scopes(0b00010);
    /// SQL that changes the schema.
    pub const DDL: Scopes = Scopes(0b00100);
    /// Whole copies, and what nodes ask of each other.
    pub const REPLICATE: Scopes = Scopes(0b01000);
    /// What operators decide.
    pub const ADMIN: Scopes = Scopes(0b10000);
    /// The change feed and its snapshots.
    pub const FEED: Scopes = Scopes(0b10_0000);
    /// Metrics and status.
    pub const MONITOR: Scopes = Scopes(0b100_0000);
    /// All of them.
    pub const ALL: Scopes = Scopes(0b111_1111);

    /// The union of both sets.
    pub const fn or(self, other: Scopes) -> Scopes {
        Scopes(self.0 | other.0)
    }

    /// Whether one of `wanted` is among these.
    pub fn has(self, wanted: Scopes) -> bool {
        self.0 & wanted.0 != 0
    }

    /// The names of all of them, also of those that another one includes.
    pub(crate) fn names(self) -> Vec<&'static str> {
        WORDS.iter().filter(|(_, scope, _)| self.has(*scope)).map(|(name, ..)| *name).collect()
    }

    fn named(word: &str) -> Option<Scopes> {
        WORDS.iter().find(|(name, ..)| *name == word).map(|(.., all)| *all)
    }

    /// The rights of SQL under these scopes; `None` if they allow no SQL.
    pub(crate) fn rights(self) -> Option<Rights> {
        let levels = [(Scopes::DDL, Rights::Schema), (Scopes::WRITE, Rights::Write)];
        let levels = levels.into_iter().chain([(Scopes::READ, Rights::Read)]);
        levels.into_iter().find(|(scope, _)| self.has(*scope)).map(|(_, rights)| rights)
    }
}

impl fmt::Display for Scopes {
    /// Those that are not included in another of the set.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has = |(_, scope, _): &&(&str, Scopes, Scopes)| self.has(*scope);
        let covered = |(_, scope, _): &(&str, Scopes, Scopes)| {
            let by = |(_, other, all): &&(&str, Scopes, Scopes)| {
                other != scope && self.0 & all.0 == all.0 && all.has(*scope)
            };
            WORDS.iter().find(by).is_some()
        };
        let words = WORDS.iter().filter(has).filter(|word| !covered(word)).map(|(name, ..)| *name);
        f.write_str(&words.collect::<Vec<_>>().join(","))
    }
}

/// The characters of a site that are percent-encoded.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'=').remove(b'_').remove(b'-').remove(b'.');

/// Scopes by database.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants {
    everywhere: Scopes,
    /// Each is a name, or a prefix followed by `*`.
    databases: Vec<(String, Scopes)>,
    /// With a site, the scopes apply to that site's rows at a gateway, and to no database.
    site: Option<Site>,
}

impl Grants {
    /// Everything, everywhere.
    pub(crate) const ALL: Grants =
        Grants { everywhere: Scopes::ALL, databases: Vec::new(), site: None };

    /// Metrics and status, everywhere.
    pub(crate) const MONITOR: Grants =
        Grants { everywhere: Scopes::MONITOR, databases: Vec::new(), site: None };

    /// Parses `main:read,write;tenant_*:read` or `*:admin`. An error never quotes the input, which may be a misplaced
    /// token.
    pub fn parse(text: &str) -> Result<Grants, &'static str> {
        let mut grants = Grants::default();
        let mut sites = Vec::new();
        for part in text.split(';') {
            if let Some(site) = part.trim().strip_prefix("site(") {
                sites.push(parse_site(site).ok_or("write a site as site(COLUMN=VALUE)")?);
                continue;
            }
            let (database, words) =
                part.split_once(':').ok_or("it names no database: write DATABASE:SCOPE")?;
            let named = words.split(',').map(|word| Scopes::named(word.trim()));
            let scopes = named.collect::<Option<Vec<_>>>().ok_or(SCOPES)?;
            let scopes = scopes.into_iter().fold(Scopes::default(), Scopes::or);
            grants.add(database.trim(), scopes)?;
        }
        sites.into_iter().try_fold(grants, Grants::bound_to)
    }

    /// Limits these scopes to the rows of one site.
    pub fn bound_to(self, site: Site) -> Result<Grants, &'static str> {
        if self.site.is_some() {
            return Err("a token can be bound to only one site");
        }
        if !self.databases.is_empty() || self.everywhere == Scopes::default() {
            return Err(
                "a site's token needs scopes on `*`, because a gateway's database has no name",
            );
        }
        Ok(Grants { site: Some(site), ..self })
    }

    pub fn site(&self) -> Option<&Site> {
        self.site.as_ref()
    }

    /// The scopes on the rows of [`Self::site`].
    pub(crate) fn site_scopes(&self) -> Scopes {
        self.everywhere
    }

    fn add(&mut self, database: &str, scopes: Scopes) -> Result<(), &'static str> {
        if database == "*" {
            self.everywhere = self.everywhere.or(scopes);
            return Ok(());
        }
        // A prefix is valid if a name can begin with it.
        let example = match database.strip_suffix('*') {
            Some(prefix) => format!("{prefix}x"),
            None => database.to_owned(),
        };
        check_name(&example)
            .map_err(|_| "the part before `:` must be a database name, `PREFIX*` or `*`")?;
        match self.databases.iter_mut().find(|(name, _)| name == database) {
            Some((_, before)) => *before = before.or(scopes),
            None => self.databases.push((database.to_owned(), scopes)),
        }
        Ok(())
    }

    /// The union of both. If either is bound to a site, the result is bound to the first such site.
    pub fn and(mut self, other: &Grants) -> Grants {
        self.site = self.site.or_else(|| other.site.clone());
        self.everywhere = self.everywhere.or(other.everywhere);
        for (name, scopes) in &other.databases {
            self.add(name, *scopes).expect("its name was checked");
        }
        self
    }

    /// The scopes on every database.
    pub(crate) fn everywhere(&self) -> Scopes {
        if self.site.is_some() { Scopes::default() } else { self.everywhere }
    }

    pub(crate) fn anywhere(&self) -> Scopes {
        // A site's grants name no database.
        self.databases.iter().fold(self.everywhere(), |all, (_, scopes)| all.or(*scopes))
    }

    /// The scopes on `database`. Nodes address a placed database as `NAME@ID`, which counts as `NAME`.
    pub(crate) fn on(&self, database: &str) -> Scopes {
        self.by_wildcard(database).or(self.by_name(database))
    }

    /// Those that a part with exactly this name gives.
    pub(crate) fn by_name(&self, database: &str) -> Scopes {
        let name = name_in(database);
        let named = self.databases.iter().find(|(it, _)| it == name && !it.ends_with('*'));
        named.filter(|_| self.site.is_none()).map_or_else(Scopes::default, |(_, scopes)| *scopes)
    }

    /// Those that `*` and prefixes give.
    pub(crate) fn by_wildcard(&self, database: &str) -> Scopes {
        if self.site.is_some() {
            return Scopes::default();
        }
        let name = name_in(database);
        let matching = self.databases.iter().filter(|(pattern, _)| covers(pattern, name));
        matching.fold(self.everywhere, |all, (_, scopes)| all.or(*scopes))
    }
}

fn parse_site(text: &str) -> Option<Site> {
    syncline_base::net::decoded(text.strip_suffix(')')?).ok()?.parse().ok()
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').is_some_and(|prefix| name.starts_with(prefix))
}

const SCOPES: &str = "the scopes are read, write, ddl, feed, monitor, replicate and admin";

impl fmt::Display for Grants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let everywhere =
            (self.everywhere != Scopes::default()).then(|| format!("*:{}", self.everywhere));
        let databases = self.databases.iter().map(|(name, scopes)| format!("{name}:{scopes}"));
        let site = self.site.as_ref().map(Site::to_string);
        let site = site.map(|site| format!("site({})", utf8_percent_encode(&site, ESCAPED)));
        f.write_str(
            &everywhere.into_iter().chain(databases).chain(site).collect::<Vec<_>>().join(";"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binding_survives_any_value_and_grants_no_database() {
        let site: Site = "shop=Köln 1;*:admin)%".parse().unwrap();
        let grants = Grants::parse("*:admin").unwrap().bound_to(site.clone()).unwrap();
        let text = grants.to_string();
        assert_eq!(text, "*:admin;site(shop=K%C3%B6ln%201%3B%2A%3Aadmin%29%25)");
        assert_eq!(Grants::parse(&text).unwrap().site(), Some(&site));
        assert_eq!(Grants::default().and(&grants), grants);
        assert_eq!(grants.on("main").or(grants.everywhere()), Scopes::default());
        for wrong in
            ["site(a=b)", "*:read;site(a)", "*:read;site(a=b);site(a=c)", "site(a=b);main:read"]
        {
            assert!(Grants::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_scope_includes_others_and_is_for_its_database() {
        let grants = Grants::parse("main:ddl;orders:read , write;main:replicate").unwrap();
        let main = grants.on("main");
        for scope in [Scopes::READ, Scopes::WRITE, Scopes::DDL, Scopes::REPLICATE] {
            assert!(main.has(scope));
        }
        assert!(!main.has(Scopes::ADMIN) && !grants.on("orders").has(Scopes::DDL));
        assert_eq!(grants.on("other"), Scopes::default());
        assert_eq!(grants.everywhere(), Scopes::default());
        assert!(!Grants::parse("*:replicate").unwrap().on("main").has(Scopes::READ));
        assert!(Grants::parse("*:admin").unwrap().on("main").has(Scopes::READ));
    }

    #[test]
    fn a_prefix_covers_the_names_that_begin_with_it() {
        let grants = Grants::parse("tenant_*:read;tenant_eu*:write;tenant_eu1:replicate").unwrap();
        for (name, scopes) in [
            ("tenant_", "read"),
            ("tenant_us1", "read"),
            ("tenant_eu2", "write"),
            ("tenant_eu1", "write,replicate"),
            ("tenant", ""),
            ("Tenant_1", ""),
            ("my_tenant_1", ""),
            ("", ""),
        ] {
            assert_eq!(grants.on(name).to_string(), scopes, "{name}");
        }
        assert_eq!(grants.everywhere(), Scopes::default());
        assert_eq!(Grants::parse("v1*:read").unwrap().to_string(), "v1*:read");
        for wrong in
            ["**:read", "*a:read", "a*b:read", "a**:read", "a *:read", ".*:read", "a@*:read"]
        {
            assert!(Grants::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_id_after_the_name_changes_nothing() {
        let grants = Grants::parse("main:write;tenant_*:read").unwrap();
        assert_eq!(grants.on("main@00ff"), grants.on("main"));
        assert_eq!(grants.on("tenant_1@00ff"), grants.on("tenant_1"));
        for other in ["other@main", "@main", "other@tenant_1", "mainly@00ff"] {
            assert_eq!(grants.on(other), Scopes::default(), "{other}");
        }
    }

    #[test]
    fn they_are_written_as_they_are_read() {
        for text in
            ["*:admin", "main:write;orders:read", "*:read;main:ddl,replicate", "a:replicate"]
        {
            assert_eq!(Grants::parse(text).unwrap().to_string(), text);
        }
        let both =
            Grants::parse("main:read").unwrap().and(&Grants::parse("*:read;main:write").unwrap());
        assert_eq!(both.to_string(), "*:read;main:write");
    }

    #[test]
    fn what_is_none_is_refused_and_not_repeated() {
        for wrong in
            ["", "read", "main:", "main:reed", ":read", "v1:read", "a b:read", "*:read;", "slt_x:y"]
        {
            let said = Grants::parse(wrong).unwrap_err();
            assert!(!said.contains("slt_x"), "{said}");
        }
    }

    #[test]
    fn sql_has_the_rights_of_the_scopes() {
        let rights = |text: &str| Grants::parse(text).unwrap().on("main").rights();
        assert_eq!(rights("main:read"), Some(Rights::Read));
        assert_eq!(rights("main:read,write"), Some(Rights::Write));
        assert_eq!(rights("main:ddl"), Some(Rights::Schema));
        assert_eq!(rights("*:admin"), Some(Rights::Schema));
        assert_eq!(rights("main:replicate"), None);
    }
}
