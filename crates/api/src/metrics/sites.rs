//! A gateway's sites. Each scrape reads their records from the central database, so a restart loses nothing.

use std::fmt::Write;
use std::time::Duration;

use syncline_sync::endpoint::registry::record::{SiteRecord, age};
use syncline_sync::endpoint::registry::{Operation, SiteList};

use super::followers::head;
use super::table::escaped;
use crate::gateway::Gateway;

/// The default of `syncline sites --max-age`.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// So many sites have series of their own, those with problems first.
const MAX_SITES: usize = 2000;
/// Below Prometheus' default timeout for a scrape.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn render(text: &mut String, gateway: &Gateway) {
    let read = gateway.with_endpoint(|b| Operation::List(None).send::<SiteList>(b));
    let list = tokio::time::timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
    total(text, "syncline_sites_up", usize::from(list.is_some()));
    let Some(SiteList { now, mut sites }) = list else { return };

    let is_ok = |site: &SiteRecord| site.findings(now, MAX_AGE).is_empty();
    total(text, "syncline_sites", sites.len());
    sites.sort_by_cached_key(is_ok);
    sites.truncate(MAX_SITES);

    let mut per_site = |name: &'static str, value: &dyn Fn(&SiteRecord) -> Option<u64>| {
        head(text, name);
        for site in &sites {
            if let Some(value) = value(site) {
                let _ = writeln!(text, "{name}{{site=\"{}\"}} {value}", label(site));
            }
        }
    };
    per_site("syncline_site_round_age_seconds", &|site| age(site.last_round()?, now));
    per_site("syncline_site_comparison_age_seconds", &|site| age(site.last_comparison()?, now));
    per_site("syncline_site_held_rows", &|site| Some(site.held_rows()));
    per_site("syncline_site_paused_tables", &|site| Some(site.paused_tables().count() as u64));

    head(text, "syncline_site_problem");
    for site in &sites {
        for problem in site.findings(now, MAX_AGE).into_iter().map(|finding| finding.code) {
            let site = label(site);
            let _ =
                writeln!(text, "syncline_site_problem{{site=\"{site}\",problem=\"{problem}\"}} 1");
        }
    }
}

fn total(text: &mut String, name: &'static str, value: usize) {
    head(text, name);
    let _ = writeln!(text, "{name} {value}");
}

fn label(record: &SiteRecord) -> String {
    escaped(&record.site.to_string())
}
