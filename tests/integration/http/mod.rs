//! The HTTP and WebSocket interfaces of nodes that run as processes.

mod forwarding;
mod limits;
mod logins;
mod lost_transactions;
mod proxy;
mod reach;
mod slow_functions;
mod socket_recovery;
mod tls;
