//! The HTTP and WebSocket interfaces.

mod access;
mod console;
mod cursor;
mod feed;
mod forwarding;
mod limits;
mod logins;
mod lost_transactions;
mod protocol;
mod proxy;
mod reach;
mod reader;
mod reports;
mod restore;
mod rights;
mod route_tables;
mod server;
mod sessions;
mod slow_functions;
mod socket;
mod socket_reader;
mod socket_recovery;
mod sql;
mod stateless;
mod statements;
mod tls;
