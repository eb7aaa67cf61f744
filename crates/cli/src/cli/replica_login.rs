//! Lets a follower of a node from `syncline init` find its CA and its token, as the commands do: through `SYNCLINE_DIR`.

use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{CA_CERTIFICATE, ClusterFolder, NODE_TOKEN, node_file};
use syncline_base::net::{Address, Peers};
use syncline_base::reloading::SecretFile;

use crate::config::{Config, keys};

/// Applies only to a node that has neither of its own, and follows only the folder's nodes. So the folder's token is never
/// paired with another authority.
pub(super) fn take_from_folder(config: &mut Config) -> Result<()> {
    let sources = Vec::from_iter(config.databases.iter().flat_map(|database| &database.follow));
    let has_own = config.peers.token().is_some() || config.written.is_explicit(keys::TLS_CA);
    if has_own || !sources.iter().any(|url| Address::new(url).scheme == Some("https")) {
        return Ok(());
    }
    let Some(folder) = ClusterFolder::from_environment()? else { return Ok(()) };
    if !sources.iter().all(|url| folder.list.covers(url)) {
        return Ok(());
    }

    // All nodes have the same token, but some of their folders may have been moved to their machines.
    let mut files = folder.list.nodes.keys().map(|node| node_file(node, NODE_TOKEN));
    let file = files.find(|file| folder.path.join(file).exists());
    let watched = file.as_ref().map(|file| SecretFile::at(folder.path.join(file)));
    let token = file.map(|file| folder.read(file)).transpose()?.map(|text| text.trim().to_owned());
    let peers = Peers::with_token_file(token, watched, Some(folder.path.join(CA_CERTIFICATE)));
    config.peers = peers.with_plain_links(config.peers.plain_links());
    tracing::info!("following with the CA and the node token in {}", folder.path.display());
    Ok(())
}
