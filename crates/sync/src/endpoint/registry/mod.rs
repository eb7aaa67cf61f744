//! The registry of sites: a record in B for each site, with the site's source and the result of its last round.
//!
//! ```text
//!   sync --site    Claim ─▶ the round ─▶ Report       a second source is refused before it writes
//!   sites          List, Release, Forget, Approve, Acknowledge
//! ```
//!
//! Requests are answered where the database connection is, so each costs one round trip to a gateway. A record is an
//! entry of `_syncline_sync`, and changes by compare-and-swap. A gateway therefore keeps nothing in memory, and several
//! gateways and direct clients can share one B.
//!
//! Every time in a record comes from B's clock. Sites send only durations, and their text is cut to a fixed length.
//!
//! [`ownership`] decides which source may write, [`syncs`] keeps the last rounds, [`approval`] answers the delete
//! guard, and [`record`] judges a site's health.

pub mod approval;
pub(crate) mod ownership;
pub mod record;
pub(super) mod request;
pub(crate) mod syncs;
mod text;

use serde::Serialize;
use syncline_base::change::capability::release_too_old;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::Endpoint;
use super::site::{Site, remedy, retire};
use record::SiteRecord;

pub(crate) use request::{ClaimReply, RegistryReply};
pub use request::{Operation, RegistryRequest, SiteList};
pub use text::bounded;

const PREFIX: &str = "registry/";
/// Only the processes of one site compete for its record, so few attempts are needed.
const MAX_ATTEMPTS: usize = 10;

impl Operation {
    /// Sends the operation to `b`. `List` returns a [`SiteList`], `Claim` a [`ClaimReply`], and the others `()`.
    pub fn send<T: serde::de::DeserializeOwned>(self, b: &mut dyn Endpoint) -> Result<T> {
        let reply = b.registry(&RegistryRequest(self))?;
        serde_json::from_value(reply.0)
            .map_err(|_| super::wire::garbled("a reply about sites was expected"))
    }
}

/// What the registry needs from an engine, besides [`Endpoint::state`].
pub(super) trait RecordStore: Endpoint {
    /// The database's clock, in seconds of Unix time.
    fn clock(&mut self) -> Result<u64>;

    /// Commits the change atomically. Returns false, with nothing changed, if the entry is not as expected.
    fn swap(&mut self, name: &str, swap: Swap<'_>) -> Result<bool>;
}

/// A conditional change of one entry.
#[derive(Clone, Copy)]
pub(super) enum Swap<'a> {
    /// Expects no entry. Creates the table if necessary, even while other sessions do the same.
    Insert {
        new: &'a str,
    },
    Update {
        old: &'a str,
        new: &'a str,
    },
}

pub(super) fn answer(
    store: &mut dyn RecordStore,
    request: &RegistryRequest,
) -> Result<RegistryReply> {
    store.end()?;
    match &request.0 {
        Operation::List(site) => list(store, site.as_ref()).map(reply),
        Operation::Claim(site, claim) => update(store, site, |record, now| {
            record.is_forgotten = false;
            let verdict = record.ownership.claim(claim, now);
            ClaimReply { verdict, approved: record.questions.approved(&claim.source.instance, now) }
        }),
        Operation::Report(site, report) => {
            // Nothing but a report shows a site's release. Its rows are written by then, so it is recorded in any case.
            let reply = update(store, site, |record, now| record.report(report, now))?;
            if report.is_supported() { Ok(reply) } else { Err(release_too_old(&site.to_string())) }
        }
        Operation::Release(site) => {
            require_record(store, site)?;
            update(store, site, |record, _| record.ownership.release())
        }
        Operation::Forget(site) => {
            require_record(store, site)?;
            update(store, site, |record, _| record.forget())
        }
        Operation::Approve(site) => {
            require_record(store, site)?;
            update(store, site, SiteRecord::approve)
        }
        Operation::Acknowledge(site, name) => {
            require_record(store, site)?;
            update(store, site, |record, _| record.acknowledge(name))
        }
        Operation::Obstacles(site) => {
            let records = list(store, site.as_ref())?.sites;
            remedy::find(store, &records).map(reply)
        }
        Operation::Retire(site, step) => retire::steps::answer(store, site, step).map(reply),
    }
}

fn reply(value: impl Serialize) -> RegistryReply {
    RegistryReply(serde_json::to_value(value).expect("replies have only strings as keys"))
}

/// All names have the same length, so none is a prefix of another.
fn entry_name(site: &Site) -> String {
    format!("{PREFIX}{}", site.id())
}

/// The records of all sites, read as plain entries of the state. That works at any endpoint, even one that is only read.
pub(crate) fn records(end: &mut dyn Endpoint) -> Result<Vec<SiteRecord>> {
    end.state(PREFIX)?.iter().map(|(name, text)| parse(name, text)).collect()
}

fn list(store: &mut dyn RecordStore, site: Option<&Site>) -> Result<SiteList> {
    let entries = store.state(&site.map_or(PREFIX.to_owned(), entry_name))?;
    let mut sites =
        entries.iter().map(|(name, text)| parse(name, text)).collect::<Result<Vec<_>>>()?;
    sites.retain(|record| !record.is_forgotten);
    Ok(SiteList { now: store.clock()?, sites })
}

/// The site's record, even if the site is forgotten.
pub(super) fn record_of(central: &mut dyn Endpoint, site: &Site) -> Result<Option<SiteRecord>> {
    central.state(&entry_name(site))?.pop().map(|(name, text)| parse(&name, &text)).transpose()
}

fn require_record(store: &mut dyn RecordStore, site: &Site) -> Result<()> {
    if store.state(&entry_name(site))?.is_empty() {
        return Err(Error::invalid(codes::SITE_UNKNOWN, format!("B has no record of {site}"))
            .hint("`syncline sites B` lists the sites"));
    }
    Ok(())
}

fn update<T: Serialize>(
    store: &mut dyn RecordStore,
    site: &Site,
    change: impl Fn(&mut SiteRecord, u64) -> T,
) -> Result<RegistryReply> {
    let name = entry_name(site);
    for _ in 0..MAX_ATTEMPTS {
        let old = store.state(&name)?.pop().map(|(_, text)| text);
        let before = match &old {
            Some(text) => parse(&name, text)?,
            None => SiteRecord::new(site.clone()),
        };
        let mut record = before.clone();
        let result = change(&mut record, store.clock()?);
        let new = &serde_json::to_string(&record).expect("a record has only strings as keys");
        let swap = old.as_deref().map_or(Swap::Insert { new }, |old| Swap::Update { old, new });
        if record == before || store.swap(&name, swap)? {
            return Ok(reply(result));
        }
    }
    Err(Error::retry(codes::SITE_BUSY, format!("other syncs keep changing the record of {site}"))
        .hint("run the same command again"))
}

fn parse(name: &str, text: &str) -> Result<SiteRecord> {
    serde_json::from_str(text).map_err(|error| {
        Error::corrupt(codes::STATE_CORRUPT, format!("a site's record does not parse: {error}"))
            .hint(format!(
                "delete the row '{name}' from _syncline_sync in B; the site's next round writes a new record"
            ))
    })
}

/// Refuses a request in a site's session that concerns any other site.
pub(super) fn require_site(request: &RegistryRequest, site: &Site) -> Result<()> {
    if request.0.site().is_some_and(|named| named.is_same(site)) {
        return Ok(());
    }
    let message = format!("this session is limited to {site}");
    Err(Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, message)
        .hint("open a session without a site to see the other sites"))
}

#[cfg(test)]
mod tests;
