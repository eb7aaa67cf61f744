//! Tells the configured nodes this node's address, and learns which addresses they confirm. `state::addresses` says why.
//!
//! A node proves its address with a signature by its token. If the other node has the same token, sending that token to
//! the address gives nothing away.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ring::hmac;
use subtle::ConstantTimeEq;
use syncline_base::error::Result;
use syncline_base::net::{Peers, run_blocking};
use syncline_protocol::order::promotion::contacts;
use syncline_transport::message::PeerRequest;

use super::transitions::HELLO_TIMEOUT;
use crate::database::Database;
use crate::state::Shared;

const INTRODUCE_EVERY: Duration = Duration::from_secs(5);

pub(super) fn start(database: &Database) -> Result<()> {
    let options = database.options();
    // Only a queue brings unsigned addresses, and only a token needs protection from them.
    if options.replication.queue.is_none() || options.peers.token().is_none() {
        return Ok(());
    }
    database.repeat("syncline-introduce", |database| {
        let shared = database.shared();
        let mut urls = shared.addresses.configured.clone();
        // After a failover the configured nodes may be gone, and the leader was confirmed by one of them.
        if let Some(leader) = shared.writer_url()
            && !urls.contains(&leader)
        {
            urls.push(leader);
        }
        let answers = run_blocking(join_all(urls.iter().map(|url| confirmed_by(shared, url))));
        for url in answers.into_iter().flatten().flatten() {
            shared.addresses.add_confirmed(&url);
        }
        shared.addresses.save(&shared.options);
        INTRODUCE_EVERY
    })
}

/// Introduces this node to `node`, and returns the addresses that it confirms. None if it does not answer.
async fn confirmed_by(shared: &Shared, node: &str) -> Option<Vec<String>> {
    let link = &shared.membership.link;
    let url = shared.options.advertise.clone();
    let request = PeerRequest::Introduce { proof: signature(&shared.options.peers, &url)?, url };
    link.call(node, &request, HELLO_TIMEOUT).await.ok()
}

/// Answers an introduction. A wrong proof still gets the answer, but its address is not recorded.
pub(super) fn answer(shared: &Shared, url: &str, proof: &[u8]) -> Vec<String> {
    if signature(&shared.options.peers, url).is_some_and(|expected| expected.ct_eq(proof).into()) {
        shared.addresses.add_proved(url);
    }
    let view = shared.own_view();
    let members = contacts(&view).chain([&view.contact]);
    let mut urls: Vec<_> = members.map(|contact| contact.url.clone()).collect();
    urls.extend(shared.writer_url());
    urls.extend(shared.addresses.first_hand());
    urls
}

/// The signature of an address in hexadecimal, for a backup's notes.
pub(crate) fn address_proof(peers: &Peers, url: &str) -> Option<String> {
    Some(signature(peers, url)?.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// None if this node has no token.
fn signature(peers: &Peers, url: &str) -> Option<Bytes> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, peers.token()?.as_bytes());
    let signed = hmac::sign(&key, format!("syncline address {url}").as_bytes());
    Some(Bytes::copy_from_slice(signed.as_ref()))
}
