//! Decides whether a statement that writes one other table can reach a followed table.
//!
//! It can through a view, a trigger or a cascade. The catalog shows those as they are now, so it speaks for a logged
//! statement only if no DDL lies between the two. The backlog keeps track of that.

use std::collections::HashSet;

use syncline_base::error::Result;

use super::super::binlog::target::TableName;
use super::super::catalogue::{self, field, fields};
use super::super::references;
use super::super::session::MysqlSession;
use super::scope::Scope;
use super::server::select;

/// These engines keep their own rows, unlike MERGE or FEDERATED.
const PLAIN_ENGINES: [&str; 5] = ["InnoDB", "MyISAM", "Aria", "MEMORY", "CSV"];

/// The server allows no trigger in its own database.
pub(super) fn is_system_table(name: &TableName) -> bool {
    name.database == "mysql"
}

/// Why a write to this table may reach a followed table; `None` if it cannot.
pub(super) fn doubt(
    session: &mut MysqlSession,
    scope: &Scope,
    name: &TableName,
) -> Result<Option<&'static str>> {
    let arguments = [&*name.database, &*name.table];
    let sql = "SELECT coalesce(engine, '') FROM information_schema.tables WHERE table_schema = ? AND table_name = ?";
    let engines = fields(&session.texts(sql, &arguments)?, 0);
    // A managed service hides the tables that it has added to the server's database.
    let is_of_service =
        is_system_table(name) && (name.table.starts_with("rds_") || name.table == "heartbeat");
    if engines.is_empty() && !is_of_service {
        return Ok(Some("the user in the URL cannot see that table"));
    }
    if !engines.iter().all(|engine| PLAIN_ENGINES.contains(&&**engine)) {
        return Ok(Some("that is a view, or passes its rows on"));
    }
    if !is_system_table(name) {
        if !has_privilege(session, "TRIGGER", &name.database, Some(&name.table))? {
            return Ok(Some(
                "without the TRIGGER privilege on that table, its triggers are hidden",
            ));
        }
        let sql = "SELECT 1 FROM information_schema.triggers WHERE event_object_schema = ? AND event_object_table = ?";
        if !session.texts(sql, &arguments)?.is_empty() {
            return Ok(Some("that table has a trigger"));
        }
    }
    Ok(may_cascade(session, scope, name)?.then_some("a foreign key may pass the change on"))
}

/// Whether the followed tables refer to this table, or to one whose own foreign keys are unknown, directly or not.
fn may_cascade(session: &mut MysqlSession, scope: &Scope, name: &TableName) -> Result<bool> {
    let visible: HashSet<String> =
        fields(&session.texts(catalogue::TABLES, &[])?, 0).into_iter().collect();
    let mut references = references::all(session)?;
    let mut reached: Vec<String> = scope.names().cloned().collect();
    while let Some(table) = reached.pop() {
        let is_written =
            scope.is_database(&name.database) && scope.fold(&table) == scope.fold(&name.table);
        if is_written || !visible.contains(&table) {
            return Ok(true);
        }
        reached.extend(references.extract_if(.., |it| it.table == table).map(|it| it.key.parent));
    }
    Ok(false)
}

/// Whether the account itself has this privilege on the database, or on one table. Roles and patterns do not count.
pub(super) fn has_privilege(
    session: &mut MysqlSession,
    privilege: &str,
    database: &str,
    table: Option<&str>,
) -> Result<bool> {
    if session.show("SHOW GRANTS")?.iter().any(|line| field(line, 0).starts_with("REVOKE")) {
        return Ok(false);
    }
    let account = select(session, "CURRENT_USER()")?;
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    let sql = "SELECT 1 FROM (SELECT grantee, privilege_type FROM information_schema.user_privileges \
        UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges \
            WHERE REPLACE(table_schema, '\\\\', '') = BINARY ? \
        UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges \
            WHERE table_schema = BINARY ? AND table_name = BINARY ?) granted \
        WHERE grantee = ? AND privilege_type = ?";
    let grantee = format!("'{user}'@'{host}'");
    Ok(!session
        .texts(sql, &[database, database, table.unwrap_or_default(), &grantee, privilege])?
        .is_empty())
}
