//! No operation gives up acknowledged writes that exist only at one node without saying so.

mod promoting;
mod scenes;
mod table;
mod waiting;

use std::fs;
use std::path::Path;

use crate::support::peers::Peer;
use crate::support::program::exit_and_text;
use crate::support::repository;

/// Runs a command in which `URL` is the node's admin address.
fn operate(node: &Peer, line: &str) -> (i32, String) {
    let line = line.replace("URL", &format!("http://{}", node.admin));
    exit_and_text(&line.split(' ').collect::<Vec<_>>())
}

/// Gives the copy of `name` in `folder` held entries, which a real node has left behind.
fn give_held(folder: &Path, name: &str) {
    let fixture = repository("tests/fixtures/v0.4.0/held/memory");
    // The log comes first, so that a running node never sees the file without it.
    for suffix in ["held.db-wal", "held.db"] {
        let copied = folder.join("copied");
        fs::copy(fixture.join(format!("main.{suffix}")), &copied).unwrap();
        fs::rename(copied, folder.join(format!("{name}.{suffix}"))).unwrap();
    }
}
