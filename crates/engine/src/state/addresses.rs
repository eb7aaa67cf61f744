//! Which addresses from a queue's messages may get this node's token, and its clients'.
//!
//! A queue's messages are not signed. So an address in one counts only if
//!
//! - the configuration names it,
//! - its node has proved to this one that it has the same token, or
//! - a node that the configuration names has confirmed it.
//!
//! The last two kinds are kept in `DATA_DIR/NAME.addresses`, for they are needed when that node is gone.

use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use syncline_base::lock;
use syncline_base::net::http::Target;

use super::file::{IfDamaged, StateFile, json};
use crate::options::DatabaseOptions;

/// Of each kind. The oldest make room.
const MOST_ADDRESSES: usize = 256;

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Learned {
    proved: Vec<String>,
    confirmed: Vec<String>,
}

/// The configured nodes fill a damaged file again.
fn learned_file(options: &DatabaseOptions) -> StateFile<'_, Learned> {
    StateFile::of(options, "addresses", json(), IfDamaged::Ignore)
}

pub(crate) struct AddressBook {
    pub configured: Vec<String>,
    learned: Mutex<Learned>,
    /// What the file has.
    saved: Mutex<Learned>,
}

/// A token goes to a server, whatever the path.
fn origin(url: &str) -> Option<String> {
    Target::read(url).ok().map(|target| target.origin())
}

fn add(list: &mut Vec<String>, url: &str) {
    if let Some(origin) = origin(url).filter(|origin| !list.contains(origin)) {
        list.push(origin);
        list.drain(..list.len().saturating_sub(MOST_ADDRESSES));
    }
}

impl AddressBook {
    pub fn load(options: &DatabaseOptions) -> Result<AddressBook> {
        let replication = &options.replication;
        let queue = replication.queue.as_ref().map(ToString::to_string);
        let named = [&replication.follow, &replication.push_to, &replication.trusted_nodes];
        let mut configured = Vec::new();
        for url in named.into_iter().flatten().chain(&options.writer).chain(&queue) {
            add(&mut configured, url);
        }
        let saved = if queue.is_some() { learned_file(options).load()? } else { None };
        let saved = saved.unwrap_or_default();
        Ok(AddressBook { configured, learned: Mutex::new(saved.clone()), saved: Mutex::new(saved) })
    }

    /// A node without a token has nothing to give away, and dials any address.
    pub fn may_dial(&self, options: &DatabaseOptions, url: &str) -> bool {
        if options.peers.token().is_none() || url == options.advertise {
            return true;
        }
        let Some(origin) = origin(url) else { return false };
        let learned = lock(&self.learned);
        [&self.configured, &learned.proved, &learned.confirmed]
            .iter()
            .any(|it| it.contains(&origin))
    }

    pub fn add_proved(&self, url: &str) {
        add(&mut lock(&self.learned).proved, url);
    }

    pub fn add_confirmed(&self, url: &str) {
        add(&mut lock(&self.learned).confirmed, url);
    }

    /// What this node confirms to others. It does not pass on what it was only told.
    pub fn first_hand(&self) -> Vec<String> {
        [&self.configured[..], &lock(&self.learned).proved[..]].concat()
    }

    /// Blocks on storage, if there is something new.
    pub fn save(&self, options: &DatabaseOptions) {
        let mut saved = lock(&self.saved);
        let learned = lock(&self.learned).clone();
        if learned == *saved {
            return;
        }
        match learned_file(options).save(&learned) {
            Ok(()) => *saved = learned,
            Err(error) => {
                tracing::warn!(database = %options.name, %error, "could not save the addresses of other nodes");
            }
        }
    }
}

/// Why an address is not dialled, with the next step.
pub(crate) fn unconfirmed(url: &str) -> String {
    format!(
        "only the queue names {url}, so it gets no token: if that is one of your nodes, add it to trusted_nodes here"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_addresses_keep_their_bytes() {
        let bytes = r#"{"proved":["http://a:8080"],"confirmed":["https://b:8080"]}"#;
        learned_file(&options()).assert_stored_as("main.addresses", bytes);
    }
}
