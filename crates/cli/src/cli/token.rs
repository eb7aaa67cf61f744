//! `token`: manages a tokens file.
//!
//! A token is printed once, on standard output and alone, so that it can go into a file or another program; the
//! file of tokens gets only its hash. A running node reads the file again within a second.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use syncline_api::{Entry, Grants, TokenFile, check_name, hash_of, new_token};
use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_base::codes;
use syncline_base::net::cluster_folder::{ClusterFolder, TOKENS, node_file, unusable};
use syncline_sync::endpoint::site::Site;

use super::configure;
use super::exit::{Exit, Failure, Outcome};
use super::new_path;
use super::output::{note, print, print_line, short};
use crate::config::{Auth, units};

#[derive(Debug, Args)]
pub struct TokenArgs {
    #[command(subcommand)]
    pub action: TokenAction,
}

/// What to do with tokens.
#[derive(Debug, Subcommand)]
pub enum TokenAction {
    /// Creates a token and prints it once.
    Create {
        /// The token's name, as shown in the audit log.
        name: String,
        /// What it may do, DATABASE:SCOPE[,SCOPE]: read, write, ddl, feed, monitor, replicate, admin. * stands for all
        /// databases, and PREFIX* for those whose names have this prefix. May be given several times.
        #[arg(long = "scope", value_name = "SCOPES", required = true, value_parser = grants)]
        scopes: Vec<Grants>,
        /// Binds the token to one site's rows at a gateway. Give it *:write to sync, or *:ddl to sync with --create.
        #[arg(long, value_name = "COLUMN=VALUE")]
        site: Option<Site>,
        /// When it expires: a time from now, such as 30d, or a date, such as 2027-01-31.
        #[arg(long, value_name = "WHEN", value_parser = expiry)]
        expires: Option<Timestamp>,
        #[command(flatten)]
        place: TokenFileArgs,
    },
    /// Lists tokens with their scopes and expiry.
    List {
        #[command(flatten)]
        place: TokenFileArgs,
        /// Prints one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Revokes a token. Once one node of a cluster has the changed file, all refuse the token.
    Revoke {
        /// The token's name.
        name: String,
        #[command(flatten)]
        place: TokenFileArgs,
    },
}

/// Where the tokens are.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct TokenFileArgs {
    /// The tokens file.
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Uses the auth.tokens_file of this configuration.
    #[arg(short, long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The folder of `init`, for the files of all its nodes. Default: SYNCLINE_DIR.
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

fn grants(text: &str) -> Result<Grants, String> {
    let grants = Grants::parse(text)
        .map_err(|why| format!("{why}; such as main:read,write, tenant_*:write or *:admin"))?;
    if grants.site().is_some() {
        return Err("name the site with --site".into());
    }
    Ok(grants)
}

fn expiry(text: &str) -> Result<Timestamp, String> {
    let from_now = units::duration(text).map(|time| SystemClock.now() + time);
    let at = from_now.or_else(|| text.parse().ok());
    let at = at.ok_or("write a time such as 30d, or a date such as 2027-01-31")?;
    // A second is fine enough, and reads better.
    let at = Timestamp(at.0 / 1_000_000 * 1_000_000);
    match at.to_string().parse::<Timestamp>() {
        Ok(read) if read == at => Ok(at),
        _ => Err("that is after the year 9999: a token without --expires never expires".into()),
    }
}

impl TokenFileArgs {
    /// Never empty.
    fn paths(&self) -> Result<Vec<PathBuf>, Failure> {
        if let Some(file) = &self.file {
            return Ok(vec![file.clone()]);
        }
        if self.config.is_none() {
            return self.files_of_folder();
        }
        match configure::load(self.config.as_deref(), Vec::new())?.auth {
            Auth::Tokens(file) => Ok(vec![file]),
            _ => Err(Failure::new(
                Exit::Usage,
                codes::TOKENS_FILE,
                "this configuration names no tokens file",
                "write auth.mode = \"tokens\" and auth.tokens_file, or name the file with --file",
            )),
        }
    }

    fn files_of_folder(&self) -> Result<Vec<PathBuf>, Failure> {
        let folder = match &self.dir {
            Some(dir) => Some(ClusterFolder::open(dir)?),
            None => ClusterFolder::from_environment()?,
        };
        let Some(folder) = folder else {
            let hint = "give --file, --config or --dir, or set SYNCLINE_DIR";
            return Err(Failure::new(
                Exit::Usage,
                codes::TOKENS_FILE,
                "no tokens file is named",
                hint,
            ));
        };
        let mut files = Vec::new();
        for node in folder.list.nodes.keys() {
            let file = folder.path.join(node_file(node, TOKENS));
            // A file that began empty here would revoke all other tokens at its node.
            file.metadata().map_err(|error| unusable(&file, error))?;
            files.push(file);
        }
        Ok(files)
    }
}

fn listed(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}

/// Adds the token to all files, or to none.
fn add_to_all(paths: &[PathBuf], entry: &Entry) -> Result<(), Failure> {
    for (done, path) in paths.iter().enumerate() {
        let Err(error) = TokenFile::at(path).add(entry) else { continue };
        for earlier in &paths[..done] {
            let _ = TokenFile::at(earlier).remove(&entry.name);
        }
        return Err(error.into());
    }
    Ok(())
}

/// Only some files may have the token, so that repeating the command completes one that failed.
fn revoke(name: &str, place: &TokenFileArgs) -> Outcome {
    let paths = place.paths()?;
    let mut unknown = Vec::new();
    for path in &paths {
        match TokenFile::at(path).revoke(name) {
            Err(error) if error.code() == codes::TOKEN_UNKNOWN => unknown.push(error),
            revoked => revoked?,
        }
    }
    if unknown.len() == paths.len() {
        return Err(unknown.remove(0).into());
    }
    note(format_args!("{name} is revoked in {}", listed(&paths)));
    note_copies(&paths);
    Ok(Exit::Yes)
}

fn note_copies(paths: &[PathBuf]) {
    if paths.len() > 1 {
        note("  hint: a node that runs from a copy of its folder needs the new file");
    }
}

pub(crate) fn run(arguments: &TokenArgs) -> Outcome {
    match &arguments.action {
        TokenAction::Create { name, scopes, site, expires, place } => {
            check_name(name).map_err(|_| bad_name(name))?;
            refuse_past(*expires)?;
            let none = Grants::default();
            let mut grants = scopes.iter().fold(none, Grants::and);
            if let Some(site) = site {
                grants = grants.bound_to(site.clone()).map_err(|why| {
                    Failure::new(Exit::Usage, codes::AUTH_SITE, why, "write --scope '*:write'")
                })?;
            }
            create(Entry { name: name.clone(), grants, hash: [0; 32], expires: *expires }, place)
        }
        TokenAction::List { place, json } => list(place, *json),
        TokenAction::Revoke { name, place } => revoke(name, place),
    }
}

fn refuse_past(expires: Option<Timestamp>) -> Result<(), Failure> {
    match expires.filter(|at| *at <= SystemClock.now()) {
        None => Ok(()),
        Some(at) => Err(Failure::new(
            Exit::Usage,
            codes::TOKEN_EXPIRED,
            &format!("{} is in the past, so the token would already be expired", short(at)),
            "give a time in the future, such as 30d",
        )),
    }
}

fn bad_name(name: &str) -> Failure {
    let message = format!("a token cannot be called {name:?}");
    Failure::new(
        Exit::Usage,
        codes::TOKEN_NAME_INVALID,
        &message,
        "use letters, digits, `_`, `-` and `.`",
    )
}

fn create(entry: Entry, place: &TokenFileArgs) -> Outcome {
    let paths = place.paths()?;
    if place.file.is_some() || place.config.is_some() {
        new_path::check("the tokens file", &paths[0])?;
    }
    let token = random()?;
    let entry = Entry { hash: hash_of(&token), ..entry };
    add_to_all(&paths, &entry)?;
    // The token is already valid, so failing to print it is an error.
    print_line(&token)?;
    let until = entry.expires.map(|at| format!(", until {}", short(at))).unwrap_or_default();
    note(format_args!(
        "the token {} grants {}{until}; its hash is in {}. The token above is not shown again.",
        entry.name,
        entry.grants,
        listed(&paths)
    ));
    note_copies(&paths);
    Ok(Exit::Yes)
}

/// A new token, with 256 random bits.
pub(super) fn random() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|e| {
        Failure::new(Exit::No, codes::RANDOM, &format!("the system gives no random bytes: {e}"), "")
    })?;
    Ok(new_token(&bytes, SystemClock.now()))
}

fn list(place: &TokenFileArgs, json: bool) -> Outcome {
    let entries = TokenFile::at(&place.paths()?[0]).list()?;
    let now = SystemClock.now();
    if json {
        for entry in &entries {
            let (scopes, expires) = (entry.grants.to_string(), entry.expires.map(short));
            let expired = entry.has_expired(now);
            let mut line = json!({"type": "token", "name": entry.name, "scopes": scopes, "expires": expires, "expired": expired});
            if let Some(site) = entry.grants.site() {
                line["site"] = json!(site);
            }
            print_line(line)?;
        }
        return Ok(Exit::Yes);
    }
    let head = ("NAME".to_owned(), "SCOPES".to_owned(), "EXPIRES".to_owned());
    let rows = entries.iter().map(|entry| {
        let mut expires = entry.expires.map_or("never".into(), short);
        if entry.has_expired(now) {
            expires.push_str(" (expired)");
        }
        (entry.name.clone(), entry.grants.to_string(), expires)
    });
    let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
    let name = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
    let scopes = rows.iter().map(|row| row.1.len()).max().unwrap_or(0);
    rows.iter()
        .try_for_each(|row| print(&format!("{:name$}  {:scopes$}  {}\n", row.0, row.1, row.2)))?;
    Ok(Exit::Yes)
}
