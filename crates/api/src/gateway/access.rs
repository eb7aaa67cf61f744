//! Who may begin a session, and which calls a session may make. Both are checked for every request, because a token can
//! lose a scope or be bound to another site at any time.
//!
//! A token that is bound to a site gets only sessions of that site. `SiteView` limits such a session to the site's rows,
//! and accepts only the names and declared types that B's catalogue has.

use std::slice;

use syncline_base::error::Result;
use syncline_base::quoting;
use syncline_sync::endpoint::Plan;
use syncline_sync::endpoint::registry::Operation;
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::Call;

use super::context::SessionContext;
use crate::auth::grants::Scopes;
use crate::auth::principal::Principal;

/// Checks a session. A site's token is refused for a session without that site.
pub(super) fn authorize(who: &Principal, access: Access, site: Option<&Site>) -> Result<()> {
    let Some(bound) = who.site() else {
        // A sync may create tables, and a gateway's database has no name.
        if access == Access::Write && !who.everywhere().has(Scopes::DDL) {
            return Err(who.denied(Scopes::DDL, Some("*")));
        }
        return Ok(());
    };
    if !site.is_some_and(|site| site.is_same(bound)) {
        let option = quoting::command("--site {}", &[&bound]);
        let hint = match (site, access) {
            (Some(_), _) | (None, Access::Write) => format!("use {option}"),
            (None, Access::Read) => format!(
                "a site's token works only for B, with {option}; to use this gateway as A, \
                 use a token with *:replicate and no site"
            ),
        };
        return Err(who.denied_to_site("reach the rows of other sites", &hint));
    }
    let wanted = match access {
        Access::Read => Scopes::READ.or(Scopes::REPLICATE),
        Access::Write => Scopes::WRITE,
    };
    require(who, wanted)
}

/// Checks one call. The match has no wildcard and names every field, so that each new one needs a decision here.
pub(super) fn authorize_call(context: &SessionContext, call: &Call) -> Result<()> {
    let who = &context.principal;
    authorize(who, context.access, context.site.as_ref())?;
    if who.site().is_none() {
        return Ok(());
    }
    match call {
        Call::VirtualTables
        | Call::Identities
        | Call::Begin
        | Call::BeginApart
        | Call::SnapshotWarning
        | Call::End
        | Call::StateIfChanged { prefix: _, known: _ }
        | Call::CatalogueIfChanged { known: _ }
        | Call::Detailed { tables: _ }
        | Call::Warnings { tables: _ }
        | Call::Upload { row: _, offset: _ }
        | Call::CreateStatements { tables: _ }
        | Call::AddColumnStatement { table: _, column: _ } => Ok(()),
        Call::Read { plan }
        | Call::Rows { plan }
        | Call::Digest { plan, bits: _ }
        | Call::Since { plan, strict: _ }
        | Call::Newest { plan }
        | Call::Count { plan }
        | Call::NthKey { plan, n: _ }
        | Call::Apply { plan, state: _ } => refuse_filters(who, slice::from_ref(plan)),
        // `survey::answer` also checks the plans that it takes from its cache.
        Call::Survey { request } => refuse_filters(who, &request.plans),
        Call::ApplyTogether { plans, states: _ } => refuse_filters(who, plans),
        Call::Make { tables: _ } | Call::AddColumns { additions: _ } => require(who, Scopes::DDL),
        Call::DropOrderIndexes { tables: _ } => {
            Err(who.denied_to_site("drop an index", "use a token without --site"))
        }
        Call::AddIndex { table: _, index: _ } => {
            Err(who.denied_to_site("add an index to a table", "create the index in B yourself"))
        }
        Call::Log { request: _ } | Call::Counters | Call::AdvanceCounters { counters: _ } => {
            let what = "reach the log or the counters, which all sites share";
            Err(who.denied_to_site(what, "use a token without --site"))
        }
        Call::Registry { request } => match request.0 {
            Operation::List(_)
            | Operation::Obstacles(_)
            | Operation::Claim(..)
            | Operation::Report(..)
            | Operation::Release(_) => Ok(()),
            Operation::Approve(_) | Operation::Acknowledge(..) => Err(who.denied_to_site(
                "decide for the centre",
                "use a token without --site, or connect to the central database itself",
            )),
            Operation::Forget(_) | Operation::Retire(..) => Err(who.denied_to_site(
                "remove its site from the list",
                "use a token without --site, or connect to the central database itself",
            )),
        },
    }
}

fn require(who: &Principal, wanted: Scopes) -> Result<()> {
    if who.site_scopes().has(wanted) {
        return Ok(());
    }
    let site = who.site().map(Site::to_string).unwrap_or_default();
    let scope = format!("*:{wanted}");
    let create =
        quoting::command("syncline token create NAME --scope {} --site {}", &[&scope, &site]);
    Err(who.denied(wanted, Some("*")).hint(format!("use a token that has it: `{create}`")))
}

/// A condition can call functions and read other sites' rows in a subquery.
fn refuse_filters<'a>(who: &Principal, plans: impl IntoIterator<Item = &'a Plan>) -> Result<()> {
    if plans.into_iter().any(|plan| plan.filter.is_some()) {
        let hint = "leave out --where; --tables, --exclude and --columns are allowed";
        return Err(who.denied_to_site("send SQL conditions", hint));
    }
    Ok(())
}
