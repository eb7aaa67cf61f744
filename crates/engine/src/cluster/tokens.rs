//! What the nodes of a cluster know of each other's tokens files.
//!
//! Each node has its own file, and an operator copies it around. So one node can be left with an older one:
//!
//! | another node's file | this node |
//! | --- | --- |
//! | says that a token is revoked | refuses it for good, and passes that on |
//! | has a token that this one lacks, or gives it other scopes | reports a finding, since either file may be the right one |
//!
//! Heartbeats carry a digest of each node's [`TokenList`], and a node fetches a list whose digest differs from its own.
//! Revocations only accumulate, so they need no order and no majority. They are stored in `revoked-tokens.json`.
//!
//! Left out: spreading new tokens, which would let one node's file grant access to all; nodes outside the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::Contact;
use syncline_base::change::{Clock, SystemClock, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::report::NodeTraits;
use syncline_manager::{Manager, from_json, to_json};
use syncline_store::disk::NativeDisk;
use syncline_transport::channel::Lane;
use xxhash_rust::xxh3::xxh3_64;

use super::placed::on_thread;
use super::requests::{NODE, NodeRequest};
use crate::database::verdict::{Grade, Verdict};
use crate::state::file::{IfDamaged, StateFile, json};
use crate::state::lock;

/// A long lease must not delay a revocation more than its heartbeats do.
const MAX_PAUSE: Duration = Duration::from_millis(250);
const FETCH_LEASES: u32 = 5;
/// Nodes that get the same file do not read it at the same moment.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// A finding names so many tokens.
const MAX_NAMED: usize = 5;

/// The first bytes of a token's hash. A collision could only refuse a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TokenId(u64);

impl TokenId {
    pub fn of(hash: &[u8; 32]) -> TokenId {
        TokenId(u64::from_be_bytes(*hash.first_chunk().expect("a hash is longer")))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListedToken {
    pub id: TokenId,
    pub name: String,
    pub scopes: String,
    pub expires: Option<Timestamp>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenList {
    pub accepted: BTreeSet<ListedToken>,
    pub revoked: BTreeSet<TokenId>,
}

impl TokenList {
    /// The names of the tokens that only `other` accepts as they are.
    fn lacks<'a>(&'a self, other: &'a TokenList, now: Timestamp) -> Vec<&'a str> {
        let is_valid = |token: &&ListedToken| {
            !self.revoked.contains(&token.id) && token.expires.is_none_or(|at| at > now)
        };
        let lacking = other.accepted.difference(&self.accepted).filter(is_valid);
        lacking.map(|token| token.name.as_str()).collect()
    }
}

/// Returns what the node's file says now; the same `Arc` until that changes.
pub(super) type TokenSource = Box<dyn Fn() -> Arc<TokenList> + Send>;

/// The list of a node whose digest differs from this node's.
struct Differing {
    digest: u64,
    list: TokenList,
    since: Instant,
}

pub(super) struct ClusterTokens {
    data_dir: PathBuf,
    /// None until the server has started, and at a node without a tokens file.
    pub source: Mutex<Option<TokenSource>>,
    /// This node's file, with every revocation that it has ever heard of. Only `keep_exchanging` replaces it.
    own: Mutex<Arc<TokenList>>,
    /// By name; only nodes that answer.
    differing: Mutex<BTreeMap<String, Differing>>,
    /// Why the last revocations are only in memory.
    unstored: Mutex<Option<String>>,
}

fn revoked_file(data_dir: &Path) -> StateFile<'static, BTreeSet<TokenId>> {
    let damaged = |message: String| {
        Error::storage(codes::MANAGER_FILE_FAILED, message)
            .hint("replace it with that file of another node")
    };
    let path = data_dir.join("revoked-tokens.json");
    StateFile::new(&NativeDisk, path, json(), IfDamaged::Fail(damaged))
}

impl ClusterTokens {
    /// Blocks on storage.
    pub fn load(data_dir: &Path) -> Result<ClusterTokens> {
        let revoked = revoked_file(data_dir).load()?.unwrap_or_default();
        Ok(ClusterTokens {
            data_dir: data_dir.into(),
            source: Mutex::default(),
            own: Mutex::new(Arc::new(TokenList { revoked, ..TokenList::default() })),
            differing: Mutex::default(),
            unstored: Mutex::default(),
        })
    }

    pub fn own(&self) -> Arc<TokenList> {
        lock(&self.own).clone()
    }

    /// Runs as long as the node.
    pub async fn keep_exchanging(self: Arc<Self>, manager: Arc<Manager>) {
        let mut file = Arc::<TokenList>::default();
        let mut digest = xxh3_64(&to_json(&*self.own()));
        let mut stored = self.own().revoked.len();
        loop {
            let learned = self.fetch_revoked(&manager, digest).await;
            let newer = lock(&self.source).as_ref().map(|source| source());
            let newer = newer.filter(|newer| !Arc::ptr_eq(newer, &file));
            if newer.is_some() || !learned.is_empty() {
                file = newer.unwrap_or(file);
                digest = self.combine(&file, learned);
            }
            if let Some(traits) = manager.presence.traits() {
                manager.presence.announce_traits(NodeTraits { tokens: Some(digest), ..traits });
            }
            // The tokens are refused by now, so a full disk does not keep them valid.
            let count = self.own().revoked.len();
            assert!(count >= stored, "no revocation is forgotten");
            if count > stored && self.store().await {
                stored = count;
            }
            tokio::time::sleep(manager.presence.interval().min(MAX_PAUSE)).await;
        }
    }

    /// Makes this node's list from its file and all known revocations. Returns its digest.
    fn combine(&self, file: &TokenList, mut revoked: BTreeSet<TokenId>) -> u64 {
        revoked.extend(&self.own().revoked);
        revoked.extend(&file.revoked);
        let accepted = file.accepted.iter().filter(|token| !revoked.contains(&token.id));
        let list = TokenList { accepted: accepted.cloned().collect(), revoked };
        let digest = xxh3_64(&to_json(&list));
        *lock(&self.own) = Arc::new(list);
        digest
    }

    async fn store(&self) -> bool {
        let (data_dir, own) = (self.data_dir.clone(), self.own());
        let stored = on_thread(move || revoked_file(&data_dir).save(&own.revoked)).await;
        *lock(&self.unstored) = stored.as_ref().err().map(|error| error.message().to_owned());
        stored.is_ok()
    }

    /// Fetches the lists that differ from `own_digest` and have changed. Returns the revocations in them.
    async fn fetch_revoked(&self, manager: &Manager, own_digest: u64) -> BTreeSet<TokenId> {
        let mut announced = BTreeMap::<String, (Contact, u64)>::new();
        for node in manager.presence.nodes().into_iter().skip(1) {
            if node.answers
                && node.belongs()
                && let Some(digest) = node.traits.as_ref().and_then(|traits| traits.tokens)
                && digest != own_digest
            {
                announced.insert(node.contact.name.clone(), (node.contact, digest));
            }
        }
        {
            let mut differing = lock(&self.differing);
            differing.retain(|name, _| announced.contains_key(name));
            announced.retain(|name, (_, digest)| {
                differing.get(name).is_none_or(|known| known.digest != *digest)
            });
        }

        // A node that fails to answer is asked again in the next round.
        let lists = join_all(announced.values().map(|(node, _)| fetch(manager, node))).await;
        let mut revoked = BTreeSet::new();
        let mut differing = lock(&self.differing);
        for ((name, (_, digest)), list) in announced.into_iter().zip(lists) {
            let Ok(list) = list else { continue };
            revoked.extend(&list.revoked);
            let since = differing.get(&name).map_or_else(Instant::now, |known| known.since);
            differing.insert(name, Differing { digest, list, since });
        }
        revoked
    }

    /// Adds this node's findings. They name tokens.
    pub fn judge(&self, verdict: &mut Verdict) {
        if let Some(why) = &*lock(&self.unstored) {
            let what = format!("a restart could make a revoked token valid again here: {why}");
            let hint = "check the data directory and its disk; the node keeps trying";
            verdict.add("revocation-unstored", Grade::Degraded, what, hint);
        }
        let own = self.own();
        for (node, other) in lock(&self.differing).iter() {
            let names = own.lacks(&other.list, SystemClock.now());
            if names.is_empty() || other.since.elapsed() < SETTLE_TIME {
                continue;
            }
            let mut named = names[..names.len().min(MAX_NAMED)].join(", ");
            if names.len() > MAX_NAMED {
                named += &format!(" and {} more", names.len() - MAX_NAMED);
            }
            verdict.add_about(
                "tokens-differ",
                node,
                format!("{node} accepts tokens that this node lacks, or has with other scopes or expiry: {named}"),
                "give every node the same tokens file; to withdraw a token, `syncline token revoke` it in a file that has it",
            );
        }
    }
}

/// A list may be long, and must not delay heartbeats.
async fn fetch(manager: &Manager, node: &Contact) -> Result<TokenList> {
    let (request, within) = (to_json(&NodeRequest::Tokens), manager.channels.lease * FETCH_LEASES);
    from_json(&manager.channels.call(&node.url, Lane::Data, NODE, &request, within).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_scopes_are_a_difference_and_a_token_that_nobody_accepts_is_none() {
        let token = |id, scopes: &str, expires: Option<u64>| ListedToken {
            id: TokenId(id),
            name: format!("t{id}"),
            scopes: scopes.into(),
            expires: expires.map(Timestamp),
        };
        let same = token(1, "a:read", None);
        let own = TokenList {
            accepted: [same.clone(), token(2, "a:read", None)].into(),
            revoked: [TokenId(3)].into(),
        };
        let (revoked, expired) = (token(3, "a:read", None), token(4, "a:read", Some(10)));
        let accepted =
            [same, token(2, "a:ddl", None), revoked, expired, token(5, "a:read", Some(11))];
        let other = TokenList { accepted: accepted.into(), ..TokenList::default() };
        assert_eq!(own.lacks(&other, Timestamp(10)), ["t2", "t5"]);
    }

    #[test]
    fn the_stored_revocations_keep_their_bytes_and_are_never_taken_for_none() {
        let folder = tempfile::tempdir().unwrap();
        let file = revoked_file(folder.path());
        file.assert_stored_as("revoked-tokens.json", "[7,18446744073709551615]");
        file.overwrite("[7,");
        assert!(ClusterTokens::load(folder.path()).is_err());
    }
}
