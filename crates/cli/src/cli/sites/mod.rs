//! `sites`: lists the sites that sync into a central database, with problems first.

mod decide;
mod obstacles;
mod retire;

use std::time::Duration;

use clap::Args;
use serde_json::{Value as Json, json};
use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use syncline_base::finding::Finding;
use syncline_base::quoting;
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::registry::record::{SiteRecord, age};
use syncline_sync::endpoint::registry::{Operation, SiteList};
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::sqlite::Access;

use super::comparison::{counted, duration, number, refused};
use super::exit::{Exit, Outcome};
use super::output::{print, print_line, printable, short};
use super::proxy::ProxyArgs;
use super::shell::table;
use obstacles::Obstacles;

#[derive(Debug, Clone, Args)]
pub struct SitesArgs {
    /// The central database or its gateway: sqlite:PATH, a path, postgres://…, mysql://…, http(s)://….
    #[arg(value_name = "B", env = "SYNCLINE_B", hide_env_values = true)]
    b: String,
    /// A site is overdue if it has finished no round within this time.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1h")]
    max_age: Duration,
    /// Only this site.
    #[arg(long, value_name = "COLUMN=VALUE")]
    site: Option<Site>,
    /// Lets the next source that syncs take over the site, as after a move. Stop the old source first.
    #[arg(long, requires = "site", conflicts_with_all = ["forget", "max_age"])]
    release: bool,
    /// Removes a retired site from the list. Its rows stay in B, unless you add --delete-rows.
    #[arg(long, requires = "site", conflicts_with = "max_age")]
    forget: bool,
    /// With --forget: also deletes the site's rows and saved state, after a preview and a question.
    #[arg(long, requires = "forget", conflicts_with_all = ["release", "max_age"])]
    delete_rows: bool,
    /// With --delete-rows: does not ask.
    #[arg(long, requires = "delete_rows", conflicts_with_all = ["release", "max_age"])]
    yes: bool,
    /// Lets the site make the deletes and updates that its delete guard has stopped, and prints their numbers. The approval
    /// is valid for a day, and only for the source that has asked.
    #[arg(long, requires = "site", conflicts_with_all = ["release", "forget", "max_age", "acknowledge"])]
    approve: bool,
    /// Accepts that sites no longer fill this table or column, so that it is no problem any more. Without --site, this
    /// applies to all sites that report it now.
    #[arg(long, value_name = "TABLE[.COLUMN]", conflicts_with_all = ["release", "forget", "max_age"])]
    acknowledge: Option<String>,
    #[command(flatten)]
    proxy: ProxyArgs,
    /// Prints one JSON object per line.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &SitesArgs) -> Outcome {
    let [b] =
        arguments.proxy.apply([&arguments.b]).map_err(|error| refused(error, arguments.json))?;
    let arguments = &SitesArgs { b, ..arguments.clone() };
    let done = match &arguments.site {
        Some(site) if arguments.delete_rows => return retire::run(arguments, site),
        Some(site) if arguments.approve => decide::approve(arguments, site),
        _ if arguments.acknowledge.is_some() => decide::acknowledge(arguments),
        Some(site) if arguments.release || arguments.forget => change(arguments, site),
        _ => list(arguments),
    };
    done.map_err(|error| refused(error, arguments.json))
}

impl SitesArgs {
    fn open(&self, access: Access) -> Result<Box<dyn Endpoint>> {
        match &self.site {
            Some(site) => open_site(&self.b, access, site),
            None => open(&self.b, access),
        }
    }
}

fn change(arguments: &SitesArgs, site: &Site) -> Result<Exit> {
    // Opening a mistyped path for writing would create a file.
    drop(arguments.open(Access::Read)?);
    let (operation, done, effect) = if arguments.release {
        (Operation::Release(site.clone()), "released", "the next source that syncs takes it over")
    } else {
        (Operation::Forget(site.clone()), "forgotten", "its rows stay in B")
    };
    operation.send::<()>(&mut *arguments.open(Access::Write)?)?;
    if arguments.json {
        print_line(json!({"type": done, "column": site.column, "site": site.value}))?;
    } else {
        print_line(format_args!("{site} is {done}: {effect}"))?;
    }
    Ok(Exit::Yes)
}

struct ListedSite {
    record: SiteRecord,
    findings: Vec<Finding>,
}

fn list(arguments: &SitesArgs) -> Result<Exit> {
    let mut b = arguments.open(Access::Read)?;
    let SiteList { now, sites } = Operation::List(arguments.site.clone()).send(&mut *b)?;
    let obstacles = Obstacles::read(&mut *b, arguments.site.as_ref(), &sites);
    let mut sites: Vec<ListedSite> = sites
        .into_iter()
        .map(|record| ListedSite { findings: record.findings(now, arguments.max_age), record })
        .collect();
    sites.sort_by_cached_key(|site| (site.findings.is_empty(), site.record.site.to_string()));
    let with_problems = sites.iter().filter(|site| !site.findings.is_empty()).count();
    let is_ok = !sites.is_empty() && with_problems == 0;
    if arguments.json {
        for site in &sites {
            print_line(obstacles.added_to(site.json(now), &site.record.site))?;
        }
        print_line(json!({
            "type": "summary", "ok": is_ok, "sites": sites.len(), "with_problems": with_problems,
        }))?;
    } else if sites.is_empty() {
        let which = arguments.site.as_ref().map_or("any site".to_owned(), Site::to_string);
        print_line(format_args!("{} has no record of {which}", b.address()))?;
    } else {
        let headings = [
            "SITE",
            "STATE",
            "LAST ROUND",
            "LAST COMPARISON",
            "HELD",
            "PAUSED",
            "LAST ERROR",
            "RELEASE",
        ];
        let rows: Vec<_> = sites.iter().map(|site| site.row(now)).collect();
        print(&table::align(&headings, &rows))?;
        for site in &sites {
            for detail in site.details(now) {
                print_line(printable(&format!("{}: {detail}", site.record.site)))?;
            }
        }
        obstacles.print()?;
        let all = counted(sites.len(), "site");
        match with_problems {
            0 => print_line(format_args!("{all}, no problems"))?,
            some => print_line(format_args!("{all}, {some} with problems"))?,
        }
    }
    Ok(if is_ok { Exit::Yes } else { Exit::No })
}

impl ListedSite {
    fn codes(&self) -> Vec<&str> {
        self.findings.iter().map(|finding| finding.code.as_str()).collect()
    }

    fn row(&self, now: u64) -> Vec<String> {
        let record = &self.record;
        let time = |at: Option<u64>| at.map_or("never".to_owned(), |at| ago(at, now));
        let error = match &record.last_error {
            Some(error) => format!("{} {}", printable(&error.code), ago(error.at, now)),
            None => "none".to_owned(),
        };
        vec![
            printable(&record.site.to_string()),
            if self.findings.is_empty() { "ok".to_owned() } else { self.codes().join(", ") },
            time(record.last_round()),
            time(record.last_comparison()),
            number(record.held_rows()),
            record.paused_tables().count().to_string(),
            error,
            printable(record.release.as_deref().unwrap_or("unknown")),
        ]
    }

    fn details(&self, now: u64) -> Vec<String> {
        let record = &self.record;
        let mut lines = Vec::new();
        if let Some(owner) = record.ownership.owner.as_ref().filter(|_| !self.findings.is_empty()) {
            for second in &record.ownership.refused {
                lines.push(format!(
                    "a second source was refused {}: {}; the site belongs to {}",
                    ago(second.seen_at, now),
                    second.source.name,
                    owner.name
                ));
            }
        }
        if let Some(error) = record.open_error().filter(|_| self.codes().contains(&"error")) {
            lines.push(format!("{} ({})", error.message, error.code));
        }
        let may_be_stale = self.codes().contains(&"overdue") || record.tables().next().is_some();
        if record.syncs.len() > 1 && may_be_stale {
            for sync in &record.syncs {
                let selection =
                    if sync.selection.is_empty() { "all tables" } else { &sync.selection };
                let time = ago(sync.last_round, now);
                lines.push(format!("the sync with {selection} last finished a round {time}"));
            }
            lines.push(format!(
                "if you have changed or removed one of these syncs, run `{}`",
                quoting::command("syncline sites B --site {} --forget", &[&record.site])
            ));
        }
        for table in record.tables() {
            let state = match table.held {
                _ if table.paused => "is paused".to_owned(),
                0 => "differs".to_owned(),
                held => format!("has {}", counted(held as usize, "held row")),
            };
            lines.push(format!("{} {state}: {}", table.table, table.reason));
            if table.unfilled {
                let command =
                    quoting::command("syncline sites B --acknowledge {}", &[&table.table]);
                lines.push(format!("if that is intended, run `{command}`"));
            }
        }
        if let Some(outdated) = self.findings.iter().find(|finding| finding.code == "outdated") {
            lines.push(format!("{}; {}", outdated.what, outdated.hint));
        }
        lines.extend(record.progress.iter().map(|progress| format!("is sending {progress}")));
        lines.extend(decide::question(record, now));
        lines
    }

    fn json(&self, now: u64) -> Json {
        let record = &self.record;
        let time = |at: u64| short(Timestamp(at.saturating_mul(1_000_000)));
        let error = record.last_error.as_ref().map(
            |error| json!({"at": time(error.at), "code": error.code, "message": error.message}),
        );
        let refused = record.ownership.refused.iter();
        let refused = refused.map(|it| json!({"source": it.source.name, "at": time(it.seen_at)}));
        json!({
            "type": "site", "column": record.site.column, "site": record.site.value,
            "problems": self.codes(), "findings": self.findings,
            "source": record.ownership.owner.as_ref().map(|owner| &owner.name),
            "last_round": record.last_round().map(time),
            "age_seconds": record.last_round().and_then(|at| age(at, now)),
            "last_comparison": record.last_comparison().map(time),
            "held": record.held_rows(),
            "paused": record.paused_tables().collect::<Vec<_>>(),
            "tables": record.tables().collect::<Vec<_>>(),
            "last_error": error,
            "release": record.release,
            "waiting": record.questions.waiting().collect::<Vec<_>>(),
            "progress": record.progress,
            "refused_sources": refused.collect::<Vec<_>>(),
        })
    }
}

fn ago(at: u64, now: u64) -> String {
    match age(at, now) {
        None => "in the future".to_owned(),
        Some(seconds @ ..120) => format!("{seconds}s ago"),
        Some(seconds @ ..7200) => format!("{}m ago", seconds / 60),
        Some(seconds @ ..172_800) => format!("{}h ago", seconds / 3600),
        Some(seconds) => format!("{}d ago", seconds / 86_400),
    }
}
