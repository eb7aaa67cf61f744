//! Prints the central constraints that hold rows, and the statements that drop them.

use serde_json::Value as Json;
use syncline_base::error::Result;
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::registry::bounded;
use syncline_sync::endpoint::registry::record::SiteRecord;
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::site::remedy::{self, Obstacle};

use crate::cli::comparison::counted;
use crate::cli::output::{note, print_line, printable};

pub(super) struct Obstacles(Vec<Obstacle>);

impl Obstacles {
    /// Asks B only if rows are held. The list of sites is still of use if B cannot answer.
    pub fn read(b: &mut dyn Endpoint, site: Option<&Site>, records: &[SiteRecord]) -> Obstacles {
        if records.iter().all(|record| record.held_rows() == 0) {
            return Obstacles(Vec::new());
        }
        Obstacles(remedy::obstacles(b, site).unwrap_or_else(|error| {
            let reason = error.message();
            note(format_args!(
                "warning: cannot tell whether a constraint holds the rows: {reason}"
            ));
            Vec::new()
        }))
    }

    /// Adds the field `constraints` to a site's line.
    pub fn added_to(&self, mut line: Json, site: &Site) -> Json {
        let own = self.0.iter().filter(|obstacle| obstacle.sites.contains(site));
        line["constraints"] = own.map(|obstacle| serde_json::json!(obstacle.remedy)).collect();
        line
    }

    /// Only these lines are indented, so no text from a site can pass for a statement.
    pub fn print(&self) -> Result<()> {
        for Obstacle { remedy, sites } in &self.0 {
            let held = match &sites[..] {
                [site] => site.to_string(),
                _ => counted(sites.len(), "site"),
            };
            let next =
                remedy.statement.as_ref().map_or("", |_| " To drop it for all sites, run in B:");
            let (table, constraint) = (bounded(&remedy.table), bounded(&remedy.constraint));
            print_line(format_args!("In {table}, {constraint} holds rows of {held}.{next}"))?;
            if let Some(statement) = &remedy.statement {
                print_line(format_args!("  {}", printable(statement)))?;
            }
            if let Some(advice) = &remedy.advice {
                print_line(printable(advice))?;
            }
        }
        Ok(())
    }
}
