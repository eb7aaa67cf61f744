//! Notifies systemd, or another supervisor that speaks its protocol.
//!
//! `$NOTIFY_SOCKET` names a datagram socket: a path, or on Linux `@NAME` in the abstract namespace. The node sends
//! `READY=1` once every database is open and `STOPPING=1` when draining begins. Without the variable it sends nothing.
//! A failed send is logged and does not stop the node.
//!
//! Left out: `WATCHDOG=1`. A node whose storage hangs is not helped by a restart, and its health is asked over
//! HTTP. `RELOADING=1`: there is nothing to reload.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

pub(crate) fn ready() {
    try_print("READY=1");
}

pub(crate) fn stopping() {
    try_print("STOPPING=1");
}

fn try_print(message: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(%error, "the supervisor at {} did not receive {message}", socket.display());
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address(socket)?).map(drop)
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            use std::os::linux::net::SocketAddrExt;
            SocketAddr::from_abstract_name(name)
        }
        _ => SocketAddr::from_pathname(socket),
    }
}
