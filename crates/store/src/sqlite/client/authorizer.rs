//! Decides what a client's statement may do, when it is prepared.
//!
//! SQLite asks the authorizer about everything that a statement will touch. The authorizer also records the statement's
//! effects, which is more reliable than reading its text.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Object, ObjectKind};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::catalogue_filter::CatalogueFilter;
use super::pragmas::PragmaRule;
use super::text::has_prefix;
use crate::sqlite::codes::from_rusqlite;
use crate::sqlite::raw::Db;

/// What a statement does, as seen by the authorizer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StatementEffects {
    pub(crate) creates: bool,
    pub(crate) alters: bool,
    pub(crate) drops: bool,
    /// Creates a TEMP object.
    pub creates_temp: bool,
    /// Inserts at its top level.
    pub(crate) inserts: bool,
    /// Inserts into an AUTOINCREMENT table. The counter also advances for rows that OR IGNORE skips, which no hook
    /// reports.
    pub(crate) counts: bool,
    /// Writes `sqlite_sequence` by name.
    pub(crate) sequence: bool,
    pub(crate) pragma: bool,
    /// Is ANALYZE or REINDEX, or writes what ANALYZE found out.
    pub(crate) maintains: bool,
    /// Is ANALYZE.
    pub(crate) analyzes: bool,
    /// Is `PRAGMA optimize`.
    pub(crate) optimizes: bool,
}

impl StatementEffects {
    pub(crate) fn is_schema(self) -> bool {
        self.creates || self.alters || self.drops
    }

    /// Excludes DDL and ANALYZE, which insert into SQLite's own tables.
    pub(crate) fn is_insert(self) -> bool {
        self.inserts && !self.is_schema() && !self.maintains
    }
}

/// The modules of which clients may make virtual tables: each keeps its content in ordinary tables, or
/// shows another's. (sqlite_dbpage and dbstat would show pages of ours.)
const MODULES: &[&str] =
    &["fts5", "fts5vocab", "fts4", "fts4aux", "fts3", "rtree", "rtree_i32", "geopoly"];

/// Whether clients may make virtual tables of a module.
pub(crate) fn is_module(name: &str) -> bool {
    is_listed(MODULES, name)
}

/// The internal columns behind `syncline_tables` and `syncline_held`. Any statement may read them: checking the view's
/// name would be useless, since a WITH clause can take that name.
const SHOWN: &[(&str, &[&str])] = &[
    ("_syncline_state", &["name", "rows", "digest"]),
    ("_syncline_held", &["id", "at", "reason", "bytes"]),
];

fn is_listed(list: &[&str], name: &str) -> bool {
    list.iter().any(|listed| listed.eq_ignore_ascii_case(name))
}

fn is_shown(table: &str, column: &str) -> bool {
    let shown = SHOWN.iter().find(|(name, _)| *name == table);
    shown.is_some_and(|(_, columns)| column.is_empty() || columns.contains(&column))
}

/// Restricts a connection to the reads that clients may do, for internal statements that embed clients' names and
/// conditions.
pub fn only_reads(connection: &mut Connection) -> Result<()> {
    use AuthAction::*;
    let authorize = |context: AuthContext<'_>| match context.action {
        Transaction { .. } => Authorization::Allow,
        // This connection has no `syncline_*` views, so no internal column is exempt.
        Read { table_name, .. } => AuthorizerState::default().authorize_table(table_name),
        Select | Recursive | Function { .. } | Pragma { .. } => {
            AuthorizerState::default().authorize(&context)
        }
        _ => Authorization::Deny,
    };
    connection.authorizer(Some(authorize)).map_err(from_rusqlite)
}

/// Refuses a reserved name for a schema object or a savepoint. A client's savepoint could otherwise shadow the group's.
pub fn check_name(name: &str) -> Result<()> {
    if has_prefix(name, "_syncline_") || has_prefix(name, "syncline_") {
        let message = format!("the name {name} is Syncline's own");
        return Err(Error::new(Kind::Forbidden, codes::BLOCKED, message)
            .hint("choose a name that does not begin with syncline_"));
    }
    Ok(())
}

/// The objects that a statement uses.
#[derive(Debug, Default)]
pub(crate) struct StatementNames {
    pub reads: Vec<String>,
    /// The AUTOINCREMENT tables into which it inserts.
    pub counted: Vec<String>,
    /// The triggers that it may fire, and that insert.
    pub inserting_triggers: Vec<String>,
}

fn add_name(names: &mut Vec<String>, name: &str) {
    if !names.iter().any(|it| it == name) {
        names.push(name.into());
    }
}

#[derive(Debug, Default)]
struct AuthorizerState {
    /// The statement being prepared is a client's.
    client: bool,
    /// Active while `client` is set.
    catalogue_filter: Arc<CatalogueFilter>,
    /// True during the first prepare, false while the statement runs and virtual tables prepare their own statements.
    preparing: bool,
    facts: StatementEffects,
    names: StatementNames,
    refusal: Option<Error>,
    autoincrement_tables: HashSet<String>,
    /// The object that a schema step makes: nothing else may happen.
    creating: Option<Object>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Authorizer(Arc<Mutex<AuthorizerState>>);

impl Authorizer {
    /// Installs it; it lets everything pass until [`check`](Self::check).
    pub fn install(connection: &mut Connection) -> Result<Authorizer> {
        let authorizer = Authorizer::default();
        authorizer.lock().catalogue_filter.clone().install(Db::of(connection))?;
        let state = authorizer.0.clone();
        let authorize = move |context: AuthContext<'_>| {
            let mut state = state.lock().unwrap_or_else(|e| e.into_inner());
            match &state.creating {
                Some(object) if is_part_of_creating(object, &context) => Authorization::Allow,
                Some(_) => Authorization::Deny,
                None if state.client => state.authorize(&context),
                None => Authorization::Allow,
            }
        };
        connection.authorizer(Some(authorize)).map_err(from_rusqlite)?;
        Ok(authorizer)
    }

    /// Prepares a client's statement and returns its effects, or the refusal.
    pub fn check<T>(&self, prepare: impl FnOnce() -> Result<T>) -> Result<(T, StatementEffects)> {
        self.take_names();
        self.lock().begin(true);
        let prepared = prepare();
        let (facts, refusal) = self.lock().end();
        match (prepared, refusal) {
            (_, Some(refusal)) => Err(refusal),
            (Err(error), None) => Err(error),
            (Ok(prepared), None) => Ok((prepared, facts)),
        }
    }

    /// What the statement of the last [`check`](Self::check) uses.
    pub fn take_names(&self) -> StatementNames {
        std::mem::take(&mut self.lock().names)
    }

    /// Enables the checks while a client's statement runs, since SQLite may prepare it again.
    pub fn enter(&self, prepared: StatementEffects) {
        let mut state = self.lock();
        state.begin(false);
        state.facts.optimizes = prepared.optimizes;
    }

    /// Ends what [`enter`](Self::enter) began; gives the refusal, if preparing again met one.
    pub fn leave(&self) -> Option<Error> {
        self.lock().end().1
    }

    /// Lets `work` make that object, and nothing else.
    pub fn creating<T>(&self, object: &Object, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.lock().creating = Some(object.clone());
        let made = work();
        self.lock().creating = None;
        made
    }

    pub fn set_autoincrement_tables(&self, tables: HashSet<String>) {
        self.lock().autoincrement_tables = tables;
    }

    pub fn add_autoincrement_table(&self, table: &str) {
        self.lock().autoincrement_tables.insert(table.into());
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, AuthorizerState> {
        self.0.lock().unwrap_or_else(|e| e.into_inner())
    }
}

/// Whether an action is part of creating `object`. Virtual tables do not come here: their entry is inserted directly.
fn is_part_of_creating(object: &Object, context: &AuthContext<'_>) -> bool {
    use AuthAction::*;
    use ObjectKind::{Index, Table, Trigger, View};
    let is = |kind: ObjectKind, name: &str| object.kind == kind && object.name == name;
    // A statement may spell its table's name in another case.
    let is_on = |table: &str| object.table.eq_ignore_ascii_case(table);
    if context.database_name.is_some_and(|database| database != "main") {
        return false;
    }
    match context.action {
        // The first AUTOINCREMENT table also creates `sqlite_sequence`.
        CreateTable { table_name } => is(Table, table_name) || table_name == "sqlite_sequence",
        CreateView { view_name } => is(View, view_name),
        // A key brings an index of its own.
        CreateIndex { index_name, table_name } => {
            is(Table, table_name) && index_name.starts_with("sqlite_autoindex_")
                || is(Index, index_name) && is_on(table_name)
        }
        Reindex { index_name } => is(Index, index_name),
        CreateTrigger { trigger_name, table_name } => {
            is(Trigger, trigger_name) && is_on(table_name)
        }
        Insert { table_name } | Update { table_name, .. } | Delete { table_name } => {
            table_name == "sqlite_master"
        }
        Read { table_name, .. } => table_name == "sqlite_master" || is_on(table_name),
        // VALUES with several rows, in a trigger or a view.
        Select => true,
        Function { function_name } => !function_name.eq_ignore_ascii_case("load_extension"),
        _ => false,
    }
}

/// The message and hint for an action that is forbidden on every object.
fn forbidden(context: &AuthContext<'_>) -> Option<(String, &'static str)> {
    use AuthAction::*;
    let (message, hint) = match context.action {
        Attach { .. } | Detach { .. } => (
            "ATTACH and DETACH are not open to clients",
            "ask for another database by its path in the URL",
        ),
        CreateVtable { .. } if context.database_name == Some("temp") => {
            ("a virtual table cannot be TEMP", "make an ordinary virtual table, and drop it again")
        }
        DropTempTable { table_name: "sqlite_sequence" } => {
            ("sqlite_sequence cannot be dropped", "it goes with the last TEMP table")
        }
        Function { function_name } if function_name.eq_ignore_ascii_case("load_extension") => {
            ("extensions cannot be loaded", "ask the operator")
        }
        Insert { table_name }
        | Update { table_name, .. }
        | Delete { table_name }
        | AlterTable { table_name, .. }
        | DropTable { table_name }
        | CreateIndex { table_name, .. }
        | CreateTrigger { table_name, .. }
        | CreateTempTrigger { table_name, .. }
            if is_system_table(table_name) =>
        {
            return Some((format!("{table_name} is Syncline's own"), "clients may only read it"));
        }
        CreateVtable { module_name, .. } if !is_listed(MODULES, module_name) => {
            let message =
                format!("virtual tables of the module {module_name} are not open to clients");
            return Some((message, "there are fts5, fts4, fts3, rtree and geopoly"));
        }
        _ => return None,
    };
    Some((message.to_owned(), hint))
}

impl AuthorizerState {
    fn begin(&mut self, preparing: bool) {
        (self.client, self.preparing) = (true, preparing);
        self.catalogue_filter.set_active(true);
        (self.facts, self.refusal) = (StatementEffects::default(), None);
    }

    fn end(&mut self) -> (StatementEffects, Option<Error>) {
        self.client = false;
        self.catalogue_filter.set_active(false);
        (self.facts, self.refusal.take())
    }

    fn refuse(&mut self, message: impl Into<String>, hint: &str) -> Authorization {
        let error = Error::new(Kind::Forbidden, codes::BLOCKED, message).hint(hint);
        self.refusal.get_or_insert(error);
        Authorization::Deny
    }

    fn refuse_control(&mut self) -> Authorization {
        self.refuse(
            "transactions are begun and ended by statements of their own",
            "send BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE alone, with nothing before them",
        )
    }

    fn authorize_name(&mut self, name: &str) -> Authorization {
        match check_name(name) {
            Ok(()) => Authorization::Allow,
            Err(refusal) => {
                self.refusal.get_or_insert(refusal);
                Authorization::Deny
            }
        }
    }

    fn authorize_table(&mut self, table: &str) -> Authorization {
        let is = |name: &str| table.eq_ignore_ascii_case(name);
        if has_prefix(table, "_syncline_") || is("sqlite_dbpage") || is("dbstat") {
            let hint =
                "see syncline_tables, syncline_held and the HTTP endpoints for what can be read";
            return self.refuse(format!("{table} is not open to clients"), hint);
        }
        Authorization::Allow
    }

    fn authorize(&mut self, context: &AuthContext<'_>) -> Authorization {
        use AuthAction::*;
        if let Some((message, hint)) = forbidden(context) {
            return self.refuse(message, hint);
        }
        self.record_effects(context);
        match context.action {
            Pragma { pragma_name, pragma_value } => self.pragma(pragma_name, pragma_value),
            // The engine executes transaction control itself. A spelling that it missed would end the whole group's
            // transaction.
            Transaction { .. } => self.refuse_control(),
            Savepoint { .. } if self.preparing => self.refuse_control(),
            CreateTable { table_name: name }
            | CreateView { view_name: name }
            | CreateVtable { table_name: name, .. }
            | CreateTempTable { table_name: name }
            | CreateTempView { view_name: name }
            | DropTempTable { table_name: name }
            | DropTempView { view_name: name } => self.authorize_name(name),
            // Syncline's views are TEMP, so SQLite makes every trigger on them a TEMP trigger.
            CreateTempTrigger { table_name: on, .. } if check_name(on).is_err() => {
                self.authorize_name(on)
            }
            CreateTrigger { trigger_name: name, table_name: on }
            | CreateTempTrigger { trigger_name: name, table_name: on }
            | CreateTempIndex { index_name: name, table_name: on }
            | CreateIndex { index_name: name, table_name: on } => match self.authorize_table(on) {
                Authorization::Allow => self.authorize_name(name),
                refused => refused,
            },
            Read { table_name, column_name } if is_shown(table_name, column_name) => {
                Authorization::Allow
            }
            AlterTable { table_name: name, .. }
            | DropTable { table_name: name }
            | DropView { view_name: name }
            | DropVtable { table_name: name, .. }
            | DropTrigger { trigger_name: name, .. }
            | DropIndex { index_name: name, .. }
            | Insert { table_name: name }
            | Update { table_name: name, .. }
            | Delete { table_name: name }
            | Read { table_name: name, .. } => self.authorize_table(name),
            _ => Authorization::Allow,
        }
    }

    fn record_effects(&mut self, context: &AuthContext<'_>) {
        use AuthAction::*;
        let facts = &mut self.facts;
        match context.action {
            CreateTable { .. }
            | CreateView { .. }
            | CreateVtable { .. }
            | CreateTrigger { .. }
            | CreateIndex { .. }
            | CreateTempTable { .. }
            | CreateTempView { .. }
            | CreateTempTrigger { .. }
            | CreateTempIndex { .. } => facts.creates = true,
            AlterTable { .. } => facts.alters = true,
            Read { table_name, .. } if self.preparing => {
                add_name(&mut self.names.reads, table_name)
            }
            DropTable { .. }
            | DropView { .. }
            | DropVtable { .. }
            | DropTrigger { .. }
            | DropIndex { .. }
            | DropTempTable { .. }
            | DropTempView { .. }
            | DropTempTrigger { .. }
            | DropTempIndex { .. } => facts.drops = true,
            Analyze { .. } => {
                facts.maintains = true;
                facts.analyzes = true;
            }
            Reindex { .. } => facts.maintains = true,
            Insert { table_name: table }
            | Update { table_name: table, .. }
            | Delete { table_name: table } => {
                facts.sequence |= table.eq_ignore_ascii_case("sqlite_sequence");
                facts.maintains |= has_prefix(table, "sqlite_stat");
            }
            _ => {}
        }
        if let Insert { table_name } = context.action {
            // No other action shows that `CREATE TRIGGER temp.r ON main.t` is TEMP.
            facts.creates_temp |= table_name == "sqlite_temp_master"
                || (table_name == "sqlite_master" && context.database_name == Some("temp"));
            facts.inserts |= context.accessor.is_none();
            let counts = self.autoincrement_tables.contains(table_name);
            facts.counts |= counts;
            if counts && self.preparing {
                add_name(&mut self.names.counted, table_name);
            }
            if self.preparing
                && let Some(trigger) = context.accessor
            {
                add_name(&mut self.names.inserting_triggers, trigger);
            }
        }
    }

    fn pragma(&mut self, name: &str, value: Option<&str>) -> Authorization {
        self.facts.pragma = true;
        let is_optimize = name.eq_ignore_ascii_case("optimize");
        self.facts.optimizes |= is_optimize && self.preparing;
        // Also from within `pragma_table_info('…')` and its like.
        let about = value.unwrap_or_default().to_ascii_lowercase();
        if about.starts_with("_syncline_") || about.starts_with("sqlite_autoindex__syncline_") {
            return self.authorize_table("_syncline_");
        }
        // `pragma_optimize()` prepares it at run time, after the statement's effects were checked.
        if is_optimize && !self.facts.optimizes {
            return self
                .refuse("PRAGMA optimize is a statement of its own", "send PRAGMA optimize");
        }
        self.apply_pragma_rule(&name.to_ascii_lowercase(), value)
    }

    /// The engine has answered the settings that it accepts. None may change the connection here.
    fn apply_pragma_rule(&mut self, name: &str, value: Option<&str>) -> Authorization {
        use PragmaRule::*;
        let Some(rule) = PragmaRule::of(name) else { return Authorization::Ignore };
        let reason = match (rule, value) {
            // Without the catalogue filter, the answer would contain the file's path.
            (Run, _) if name == "database_list" && !self.client => "it names the node's files",
            // Every read connection has it on, whatever the session has set.
            (Session, None) if name == "query_only" => "it has no table-valued form here",
            (Refused(reason), _) | (Fixed { reason, .. } | ReadOnly(reason), Some(_)) => reason,
            (Maintenance, _) => "the node maintains the file",
            (Run, _) | (_, None) => return Authorization::Allow,
            (Session, Some(_)) => return Authorization::Ignore,
            (_, Some(mode)) if name == "journal_mode" && mode.eq_ignore_ascii_case("wal") => {
                return Authorization::Allow;
            }
            (File | Tuning(_) | EchoedTuning(_), Some(_)) => "the node sets it for all sessions",
        };
        self.refuse(format!("PRAGMA {name} is refused: {reason}"), "leave this PRAGMA out")
    }
}
