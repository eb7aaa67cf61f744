//! A replicated database inside your program: its options, its sessions, and their results. Start with [`Database`].

mod coordinator;
mod database;
mod session;

pub use coordinator::Coordinator;
pub use database::{Database, Status};
pub use session::{ReadHandle, Session};
// Options of a database.
pub use syncline_engine::{
    BackingPlace, BackupOptions, DatabaseOptions, FormatUpgrade, FullMode, Limits, MirrorOptions,
    OnRestore, OnTimeout, Replication, RestoreSource, Role, Ship, TransactionMode, WorkingCopy,
    WritersOptions,
};
// Requests.
pub use syncline_engine::{
    Arguments, Condition, Fence, Program, ReadOptions, RequestOptions, Statement, Step,
    TransactionPart,
};
// Results.
pub use syncline_engine::{
    Finding, Grade, Lock, LockOutcome, LockToken, Outcome, ResultColumn, Row, SnapshotItem, State,
    StatementResult, StepOutcome,
};
