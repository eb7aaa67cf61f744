//! The address of a server, a queue, a bucket or a file, split into its parts.
//!
//! Splitting accepts any text and decodes nothing. The reader of each kind of address decides what is valid.

use std::fmt;

use super::proxy;
use super::redact::{HIDDEN, redact, redact_as_recorded};

/// Parameters that are shown. Any other may hold a password or a token.
const SHOWN: [&str; 2] = ["sslmode", "sslrootcert"];

/// `[SCHEME://][USER[:PASSWORD]@]HOSTS[/PATH][?QUERY]`. It is displayed without secrets, but its fields have them.
#[derive(Clone, Copy)]
pub struct Address<'a> {
    text: &'a str,
    /// In the case in which it was written. None for a path, or a connection string of another form.
    pub scheme: Option<&'a str>,
    /// Everything after the scheme.
    pub rest: &'a str,
    /// Everything before the query.
    pub base: &'a str,
    /// `USER[:PASSWORD]`. It ends at the last `@`, since a password may contain one.
    pub login: Option<&'a str>,
    pub user: &'a str,
    pub password: &'a str,
    /// With their ports, and separated by commas.
    pub hosts: &'a str,
    /// Without its first slash.
    pub path: &'a str,
    pub query: &'a str,
}

impl<'a> Address<'a> {
    pub fn new(text: &'a str) -> Address<'a> {
        let (scheme, rest) = optional_start(text.split_once("://"), text);
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let (_, place) = optional_start(base.split_once("://"), base);
        let (login, place) = optional_start(place.rsplit_once('@'), place);
        let (user, password) =
            login.map(|it| it.split_once(':').unwrap_or((it, ""))).unwrap_or_default();
        let (hosts, path) = place.split_once('/').unwrap_or((place, ""));
        Address { text, scheme, rest, base, login, user, password, hosts, path, query }
    }

    pub fn is_url(&self) -> bool {
        self.scheme.is_some()
    }

    pub fn has_scheme(&self, schemes: &[&str]) -> bool {
        self.scheme.is_some_and(|scheme| schemes.contains(&scheme))
    }

    pub fn is_http(&self) -> bool {
        self.has_scheme(&["http", "https"])
    }

    pub fn is_postgres(&self) -> bool {
        self.has_dialect(&["postgres", "postgresql", "postgis", "pgsql"])
    }

    pub fn is_mysql(&self) -> bool {
        self.has_dialect(&["mysql", "mariadb", "mysql2", "trilogy"])
    }

    /// ORMs may add their driver to the scheme, as in `postgresql+psycopg`.
    fn has_dialect(&self, dialects: &[&str]) -> bool {
        let is_name = |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || "+_".contains(c));
        let dialect = self.scheme.filter(is_name).and_then(|scheme| scheme.split('+').next());
        dialect.is_some_and(|dialect| dialects.contains(&dialect))
    }

    /// Whether it has a login, or would have one if a `?` were a part of the password.
    pub fn may_have_login(&self) -> bool {
        self.rest.contains('@')
    }

    /// The text of another address with the same query.
    pub fn with_base(&self, base: &str) -> String {
        format!("{base}{}", &self.text[self.base.len()..])
    }

    /// As it is displayed, but without the login.
    pub fn without_login(&self) -> String {
        self.drop_login(self.to_string())
    }

    /// Stays the same with a new login, and differs for another database. Only for comparing.
    pub fn identity(&self) -> String {
        self.drop_login(self.recorded())
    }

    fn drop_login(&self, spelled: String) -> String {
        if !self.is_url() {
            return redact(self.text).into_owned();
        }
        match Address::new(&spelled).login {
            Some(login) => spelled.replacen(&format!("{login}@"), "", 1),
            None => spelled,
        }
    }

    /// A folder or a bucket as backup records store it, so it must not change. It hides less than `Display` does.
    pub fn recorded(&self) -> String {
        let address = Address::new(proxy::detach(self.text).0);
        let base = redact_as_recorded(address.base);
        let (start, place) = base.split_at(base.find("//").map_or(0, |at| at + 2));

        // A password may contain a `?`, or something like `token=`. Then nothing shows where the host begins.
        let ends_in_query = (address.query.split_once('@'))
            .is_some_and(|(before, _)| !(place.contains('@') && before.contains('=')));
        let ends_in_value = address.scheme.is_some_and(|scheme| scheme != "file")
            && base.matches('@').count() < address.base.matches('@').count();
        if ends_in_query || ends_in_value {
            return format!("{start}{HIDDEN}");
        }

        let mut spelled = match place.rsplit_once('@') {
            None => format!("{start}{place}"),
            // Users of PostgreSQL have names. Elsewhere a token may stand in their place.
            Some((_, server)) if !address.is_postgres() => format!("{start}{HIDDEN}@{server}"),
            Some((login, server)) => match login.split_once(':') {
                Some((user, _)) => format!("{start}{user}:{HIDDEN}@{server}"),
                None => format!("{start}{place}"),
            },
        };
        for (index, parameter) in address.query.split('&').filter(|it| !it.is_empty()).enumerate() {
            let is_shown = parameter.split_once('=').is_some_and(|(name, _)| SHOWN.contains(&name));
            spelled.push(if index == 0 { '?' } else { '&' });
            spelled.push_str(if is_shown { parameter } else { HIDDEN });
        }
        spelled
    }
}

fn optional_start<'a>(
    split: Option<(&'a str, &'a str)>,
    whole: &'a str,
) -> (Option<&'a str>, &'a str) {
    split.map_or((None, whole), |(start, rest)| (Some(start), rest))
}

/// Where a text can be split in two ways, it hides what would be secret in either.
impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = proxy::detach(self.text).0;
        // What precedes a `://` may also be a login, or a connection string of another form.
        let is_name = |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || c == '+');
        // The last `@` may end a password or be inside a secret value, so neither side of it is safe.
        let at_follows = |marks: &[char]| {
            text.rsplit_once('@').is_some_and(|(before, _)| before.contains(marks))
        };
        let shown = match self.scheme.filter(is_name) {
            Some(scheme) if at_follows(&['?', '#']) => format!("{scheme}://{HIDDEN}"),
            Some(_) => redact(&self.recorded()).into_owned(),
            None if at_follows(&['?', '#', '=']) => HIDDEN.to_owned(),
            None if text.contains('@') && text.contains("//") => HIDDEN.to_owned(),
            None => Address::new(&redact(text)).recorded(),
        };
        match shown.split_once('#') {
            Some((before, _)) => write!(f, "{before}#{HIDDEN}"),
            None => f.write_str(&shown),
        }
    }
}

/// The same in quotes.
impl fmt::Debug for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use syncline_test_kit::random::Random;

    use super::*;

    #[test]
    fn a_text_is_split_into_its_parts() {
        for (text, scheme, parts) in [
            (
                "nats://me:a@/:#%@a:1,b:2/eu/?x=@",
                Some("nats"),
                ["me", "a@/:#%", "a:1,b:2", "eu/", "x=@"],
            ),
            ("HTTP://[::1]:80", Some("HTTP"), ["", "", "[::1]:80", "", ""]),
            ("postgres://me@%2Frun/d", Some("postgres"), ["me", "", "%2Frun", "d", ""]),
            ("me:pw@h:1", None, ["me", "pw", "h:1", "", ""]),
            ("/var/a.db", None, ["", "", "", "var/a.db", ""]),
        ] {
            let it = Address::new(text);
            assert_eq!(it.scheme, scheme);
            assert_eq!([it.user, it.password, it.hosts, it.path, it.query], parts);
        }
    }

    #[test]
    fn nothing_secret_is_left_of_a_url() {
        for (url, shown) in [
            ("http://h:1/db", "http://h:1/db"),
            ("http://u:pw@h:1", "http://(hidden)@h:1"),
            ("libsql://u:p@w@h", "libsql://(hidden)@h"),
            ("http://h:1/?authToken=pw", "http://h:1/?(hidden)"),
            ("http://u:pw@h?x=pw@z", "http://(hidden)"),
            ("postgres://u:a@b?c=d@h", "postgres://(hidden)"),
            ("postgres://h/d?sslmode=require#token=pw", "postgres://h/d?sslmode=require#(hidden)"),
            ("u:pw@h//d", "(hidden)"),
            ("u:pw@h?next=http://b", "(hidden)"),
            ("host=h password=a&b=c", "host=h password=(hidden)"),
            ("host=h password='a b?c' port=1", "host=h password=(hidden) port=1"),
            ("h:1", "h:1"),
            ("u:pw@h:1", "(hidden)@h:1"),
            ("http://u:p?w@h", "http://(hidden)"),
            ("postgres://u@h/d?sslmode=require", "postgres://u@h/d?sslmode=require"),
            ("postgres://u:p@w@h/d", "postgres://u:(hidden)@h/d"),
            ("postgres://h/d?password=pw", "postgres://h/d?(hidden)"),
            (
                "postgres://u@h/d?sslrootcert=a.pem&p%61ssword=pw&sslpassword=pw",
                "postgres://u@h/d?sslrootcert=a.pem&(hidden)&(hidden)",
            ),
            ("postgres://u:p-token=w@h", "postgres://(hidden)"),
        ] {
            assert_eq!(Address::new(url).to_string(), shown);
        }
    }

    #[test]
    fn an_identity_has_the_database_and_no_password() {
        for (text, identity) in [
            ("postgres://u@h/d?password=s@cret", "postgres://h/d?(hidden)"),
            ("postgres://u@h/d?sslrootcert=a@b", "postgres://h/d?sslrootcert=a@b"),
            ("mysql://u:secret@h/d", "mysql://h/d"),
            ("a@b?.db", "a@b?.db"),
        ] {
            assert_eq!(Address::new(text).identity(), identity);
        }
    }

    /// `--follow` prints both addresses with every change and every failure.
    #[test]
    fn a_password_among_the_parameters_is_not_printed() {
        for (text, shown) in [
            ("postgres://u@h/d?password=secret", "postgres://h/d?(hidden)"),
            ("postgres://u@h/d?password=s@cret", "postgres://(hidden)"),
            ("mysql://u:secret@h/d", "mysql://h/d"),
            ("a@b?.db", "a@b?.db"),
        ] {
            assert_eq!(Address::new(text).without_login(), shown);
        }
    }

    #[test]
    fn a_message_hides_the_whole_value_of_any_spelling_of_a_name() {
        for (message, shown) in [
            (
                "not postgres://h/d?pass%77ord=pw here",
                "not postgres://h/d?pass%77ord=(hidden) here",
            ),
            ("'%70wd=pw", "'%70wd=(hidden)"),
            ("host=h password=a&b=c port=1", "host=h password=(hidden) port=1"),
            ("CHECK(n%10=0 OR n%50=1)", "CHECK(n%10=0 OR n%50=1)"),
        ] {
            assert_eq!(redact(message), shown);
        }
    }

    #[test]
    fn backup_locations_keep_their_stored_spelling() {
        for (location, stored) in [
            ("/var/backups/", "/var/backups/"),
            ("backups", "backups"),
            ("/mnt/me@host/b", "(hidden)@host/b"),
            ("/mnt//me@host/b", "/mnt//(hidden)@host/b"),
            ("/mnt/a@b//c", "/mnt/a@b//c"),
            ("/mnt/what?", "/mnt/what"),
            ("/mnt/a?b@c", "(hidden)"),
            ("/mnt/token=a@b", "/mnt/token=(hidden)"),
            ("/mnt/token=a&b=c", "/mnt/token=(hidden)&b=c"),
            ("/mnt/a&b%20c=d#e", "/mnt/a&b%20c=d#e"),
            ("file:///mnt/a@b", "file://(hidden)@b"),
            ("file:///mnt/token=a@b", "file:///mnt/token=(hidden)"),
            ("file://a://b", "file://a://b"),
            ("s3://b/p/", "s3://b/p/"),
            ("s3://tenant:b/p?endpoint=http://h:1&region=x", "s3://tenant:b/p?(hidden)&(hidden)"),
            ("gs://b/a%20b#c", "gs://b/a%20b#c"),
            ("az://$root/p?", "az://$root/p"),
        ] {
            assert_eq!(Address::new(location).recorded(), stored);
        }
    }

    #[test]
    fn no_random_secret_is_printed() {
        const ODD: [&str; 13] =
            ["@", "/", "//", "://", ":", "?", "#", "%", "%40", "&", "=", "-token=", "é"];
        let mut random = Random::new(1);
        for _ in 0..5000 {
            // No other part of an address has a Z.
            let mut secret = "Z".to_owned();
            for _ in 0..random.below(4) {
                secret += random.pick(&ODD);
                secret += "Z";
            }
            let scheme = random.pick(&["postgres", "POSTGRES", "mysql", "https", "nats", "s3"]);
            let server = random.pick(&["h", "h:1/d", "[::1]:1/d", "a:1,b:2/d", "%2Frun/d"]);
            let query = random.pick(&["", "?sslmode=require", "?ca=a@b"]);
            let name = random.pick(&["password", "authToken", "pass%77ord", "other"]);
            let text = match random.below(6) {
                0 => format!("{scheme}://u:{secret}@{server}{query}"),
                1 => format!("{scheme}://u@{server}?sslmode=require&{name}={secret}"),
                2 => format!("{scheme}://{server}?{name}={secret}"),
                3 => format!("{scheme}://{server}{query}#{name}={secret}"),
                4 => format!("u:{secret}@{server}{}", random.pick(&["", "//d", "?a=http://b"])),
                _ => format!("host=h password={secret} dbname=d"),
            };
            let address = Address::new(&text);
            let printed = format!("{address} {address:?} {}", address.without_login());
            assert!(!printed.contains('Z'), "{text}: {printed}");
        }
    }
}
