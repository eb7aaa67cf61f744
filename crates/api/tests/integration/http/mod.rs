//! The HTTP and WebSocket interfaces.

mod access;
mod console;
mod cursor;
mod feed;
mod protocol;
mod reader;
mod reports;
mod restore;
mod rights;
mod route_tables;
mod server;
mod sessions;
mod socket;
mod socket_reader;
mod sql;
mod stateless;
mod statements;
