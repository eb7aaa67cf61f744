//! The calls to a gateway.

use serde::{Deserialize, Serialize};

use super::super::table::Index;
use super::super::{Column, Counter, Engine, Plan, Table};

/// Begins a session.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hello {
    /// [`super::PROTOCOL`]
    pub protocol: u32,
    /// Whether rows will be applied.
    pub write: bool,
    /// The site to whose rows the session is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<crate::endpoint::site::Site>,
}

/// The session that began.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Welcome {
    /// [`super::PROTOCOL`]
    pub protocol: u32,
    /// Its name, in the path of all calls.
    pub session: String,
    /// What kind of database stands behind.
    pub engine: Engine,
    /// True from release 0.5.0 on, whose clients read it. Nothing else sets a gateway of 0.4.0 apart.
    #[serde(default)]
    pub knows_exact_types: bool,
    /// Whether it describes columns with `old_form`, and obeys `is_printed` and `Type::ANY_DIGITS` in a plan. A client of
    /// 0.5.0 uses neither.
    #[serde(default)]
    pub knows_printed_forms: bool,
}

/// A method of [`super::super::Endpoint`], with what is small of its arguments; the rest comes in frames.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "they are called as the methods are")]
pub enum Call {
    Begin,
    BeginApart,
    SnapshotWarning,
    End,
    Read { plan: Plan },
    Rows { plan: Plan },
    Digest { plan: Plan, bits: u32 },
    Since { plan: Plan, strict: bool },
    Newest { plan: Plan },
    Count { plan: Plan },
    NthKey { plan: Plan, n: usize },
    Apply { plan: Plan, state: Vec<(String, Option<String>)> },
    Detailed { tables: Vec<Table> },
    CreateStatements { tables: Vec<Table> },
    AddColumnStatement { table: String, column: Column },
    Make { tables: Vec<Table> },
    AddColumns { additions: Table },
    AddIndex { table: String, index: Index },
    Warnings { tables: Vec<Table> },
    CatalogueIfChanged { known: String },
    StateIfChanged { prefix: String, known: String },
    Survey { request: super::unchanged::SurveyRequest },
    Registry { request: crate::endpoint::RegistryRequest },
    ApplyTogether { plans: Vec<Plan>, states: Vec<Vec<(String, Option<String>)>> },
    VirtualTables,
    Log { request: super::log::LogRequest },
    Counters,
    AdvanceCounters { counters: Vec<Counter> },
    Identities,
    Upload { row: super::upload::RowId, offset: u64 },
    DropOrderIndexes { tables: Vec<String> },
}

impl Call {
    /// Whether the call changes rows or the schema. Any other call is safe to repeat.
    pub(crate) fn writes(&self) -> bool {
        matches!(self, Call::Apply { .. } | Call::ApplyTogether { .. }) || self.changes_schema()
    }

    /// Whether the call adds tables, columns or indexes.
    pub(crate) fn changes_schema(&self) -> bool {
        matches!(self, Call::Make { .. } | Call::AddColumns { .. } | Call::AddIndex { .. })
    }
}
