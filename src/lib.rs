//! Syncline replicates SQLite databases across processes, servers and datacenters. It also compares and synchronizes
//! SQLite, PostgreSQL and MySQL databases. With this library you run a replicated database inside your own program.
//!
//! # Where to start
//!
//! Depend only on this crate. The crates named `syncline-…` are its internals, and may change in any release. To change
//! Syncline itself, start with `ARCHITECTURE.md` in its repository.
//!
//! | To | Use |
//! | --- | --- |
//! | open a database as a writer, reader, leader or follower | [`Database`](engine::Database), [`DatabaseOptions`](engine::DatabaseOptions) |
//! | run statements and transactions | [`Session`](engine::Session), [`Program`](engine::Program), [`Statement`](engine::Statement), [`RequestOptions`](engine::RequestOptions) |
//! | get their results | [`Outcome`](engine::Outcome), [`StepOutcome`](engine::StepOutcome), [`Value`](change::Value) |
//! | read on the calling thread | [`ReadHandle`](engine::ReadHandle) |
//! | read your own write at a replica | [`Database::reached`](engine::Database::reached), [`Position`](change::Position) |
//! | capture changes | [`Database::snapshot`](engine::Database::snapshot), then [`watch`](engine::Database::watch) and [`changes_after`](engine::Database::changes_after); [`Commit`](change::Commit), and the example in [`change`] |
//! | take a distributed lock | [`Database::acquire_lock`](engine::Database::acquire_lock), [`release_lock`](engine::Database::release_lock) and [`Session::set_fence`](engine::Session::set_fence) at the leader; [`Client::acquire_lock`](client::Client::acquire_lock) at any node |
//! | change several databases atomically | [`Coordinator`](engine::Coordinator), with a [`TransactionPart`](engine::TransactionPart) for each database |
//! | serve clients and followers over HTTP | [`Server`](api::Server) |
//! | connect to a running node | [`Client`](client::Client) |
//! | compare or synchronize two databases | [`open`](endpoint::open::open), [`diff`](sync::diff()), [`sync_once`](sync::sync_once) |
//! | handle errors | [`Error`](error::Error), [`Kind`](error::Kind) |
//!
//! # Example: a writer and a read replica
//!
//! ```
//! use std::time::Duration;
//! use syncline::change::Value;
//! use syncline::engine::{Database, DatabaseOptions, Program, RequestOptions, Statement};
//!
//! #[tokio::main]
//! async fn main() -> syncline::error::Result<()> {
//!     let folder = tempfile::tempdir().expect("a folder for the example");
//!     let file = folder.path().join("main.db");
//!     let writer = Database::open(DatabaseOptions::writer(&file))?;
//!     let reader = Database::open(DatabaseOptions {
//!         node: "b".into(),
//!         check_every: Duration::from_millis(10),
//!         ..DatabaseOptions::reader(&file, folder.path().join("b"))
//!     })?;
//!
//!     let defaults = RequestOptions::default();
//!     let mut session = writer.session();
//!     session.sequence("CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT)", &defaults).await?;
//!     let insert = Statement::new("INSERT INTO notes (text) VALUES (?)", [Value::Text("first".into())]);
//!     let written = session.run(Program::single(insert), &defaults).await?;
//!
//!     // The receipt says which state a reader must have reached to show this write.
//!     let receipt = written.receipt.expect("something was written");
//!     reader.reached(receipt, Duration::from_secs(5)).await?;
//!
//!     // Equal positions mean that both copies have applied the same commits.
//!     assert_eq!(reader.position(), writer.position());
//!
//!     // `close` blocks until the database's threads have ended.
//!     let close = move || [reader, writer].iter().for_each(Database::close);
//!     tokio::task::spawn_blocking(close).await.expect("no panic");
//!     Ok(())
//! }
//! ```

#![warn(missing_docs)]

// Plain data types are re-exported from the inner crates. Handles are wrapped, because most of their inner methods exist
// only for other inner crates. `tests/releases/public-items.txt` lists the result.

pub mod api;
pub mod change;
pub mod client;
pub mod endpoint;
pub mod engine;
pub mod sync;

/// Errors, each with a stable code, a message and a hint.
pub mod error {
    pub use syncline_base::error::{Error, Kind, Retry};

    /// `Result` with an [`Error`].
    pub type Result<T, E = Error> = std::result::Result<T, E>;
}

/// When a write is acknowledged.
pub mod acknowledge {
    pub use syncline_protocol::acknowledge::Level;
}

/// The limit on the memory of large requests and results.
pub mod buffers {
    pub use syncline_base::buffers::Buffers;
}

/// Credentials for connections to other nodes.
pub mod dial {
    pub use syncline_base::net::Peers;
}

/// How concurrent writes to a column are merged, under the preset `writers`.
pub mod merge {
    pub use syncline_protocol::merge::{Rule, Rules};
}

/// The queue of [`Replication::queue`](engine::Replication::queue).
pub mod queue {
    pub use syncline_transport::queue::broker;
}

/// Backing databases on servers, for [`BackingPlace::Server`](engine::BackingPlace::Server).
#[cfg(feature = "postgres")]
pub mod store {
    /// A backing database on a PostgreSQL server.
    pub mod postgres {
        pub use syncline_base::net::postgres::PostgresPlace;
    }
}

/// Runs the example of the manual's page on the library.
#[cfg(doctest)]
#[doc = include_str!("../docs/develop/library.md")]
struct LibraryPage;
