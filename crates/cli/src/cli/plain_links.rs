//! Applies the [rule for plain links](syncline_base::net::plain_link) to a node's configuration.
//!
//! Releases before 0.6 had no such rule, and an upgrade must not cut a node off. Its configuration does not show whether
//! it needs plain links, because it also learns addresses from other nodes. So a data directory of those releases keeps
//! the permission, until someone changes the addresses in its configuration. That person sees the refusal at the start.

use std::collections::BTreeSet;
use std::path::Path;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::plain_link::PlainLinks;
use syncline_store::disk::{Disk, NativeDisk};

use super::target::is_node;
use crate::config::Config;

/// In the data directory. It is empty, or has the [`exemption`] as of the upgrade.
const RECORD: &str = "plain-links";

/// Fails if the node would send its token to a configured address against the rule. Writes nothing.
pub(super) fn check(config: &Config) -> Result<()> {
    if is_exempt(config) { Ok(()) } else { check_addresses(config) }
}

/// The same for a node that starts. It gets its exemption, if it has one.
pub(super) fn apply(config: &mut Config) -> Result<()> {
    check(config)?;
    let is_exempt = is_exempt(config);
    if is_exempt {
        if let Err(error) = check_addresses(config) {
            tracing::warn!("allowed only because an earlier release has run here: {error}");
        }
        config.peers = config.peers.clone().with_plain_links(PlainLinks::Allowed);
    }
    let record = config.node.data_dir.join(RECORD);
    if !record.exists() {
        let text = if is_exempt { exemption(config) } else { String::new() };
        // A node must start on a full disk. Opening its databases reports an unusable directory.
        let _ = NativeDisk
            .create_dir_all(&config.node.data_dir)
            .and_then(|()| NativeDisk.write_atomic(&record, text.as_bytes()));
    }
    Ok(())
}

fn check_addresses(config: &Config) -> Result<()> {
    if config.peers.token().is_none() {
        return Ok(());
    }
    let checked =
        addresses(config).iter().try_for_each(|url| config.peers.plain_links().check(url));
    checked.map_err(|it| Error::invalid(codes::CONFIG_CONFLICT, it.message()).hint(it.hint_text()))
}

fn is_exempt(config: &Config) -> bool {
    let folder = &config.node.data_dir;
    match std::fs::read_to_string(folder.join(RECORD)) {
        Ok(recorded) => recorded == exemption(config),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => is_of_earlier_release(folder),
        Err(_) => false,
    }
}

/// Since 0.6, a newline follows the 32 digits of a directory's id. A member without a database has no id.
fn is_of_earlier_release(folder: &Path) -> bool {
    match std::fs::metadata(folder.join("node-id")) {
        Ok(id) => id.len() <= 32,
        Err(_) => folder.join("manager.raft").exists(),
    }
}

fn exemption(config: &Config) -> String {
    format!("allowed with: {}\n", Vec::from_iter(addresses(config)).join(" "))
}

/// The other nodes that the configuration names.
fn addresses(config: &Config) -> BTreeSet<String> {
    let mut urls = BTreeSet::new();
    for database in &config.databases {
        let named = database.follow.iter().chain(&database.push_to).chain(&database.trusted_nodes);
        urls.extend(named.cloned());
        urls.extend(database.queue.as_ref().map(ToString::to_string).filter(|url| is_node(url)));
    }
    if let Some(cluster) = &config.cluster {
        urls.extend(cluster.members.values().cloned());
        let joined = cluster.join.iter().flat_map(|urls| urls.split(','));
        urls.extend(joined.map(|url| url.trim().to_owned()));
    }
    urls
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    const FOLLOWER: &str = "[databases.main]\nfollow = ['http://a:8080']";

    /// What a node that has a token gets at its start.
    fn start(folder: &Path, settings: &str) -> Result<PlainLinks> {
        let text = format!(
            "[node]\nname = 'a'\ndata_dir = {folder:?}\n[auth]\nmode = 'none'\nnode_token = 'secret'\n{settings}"
        );
        let sources = Sources {
            file: Some(("syncline.toml".into(), text)),
            environment: Default::default(),
            flags: Vec::new(),
            host: "here".into(),
            read: &|path: &Path| std::fs::read_to_string(path),
        };
        let mut config = Config::load(&sources).unwrap_or_else(|_| panic!("{settings}"));
        apply(&mut config).map(|()| config.peers.plain_links())
    }

    #[test]
    fn a_new_node_needs_consent_for_each_kind_of_plain_address() {
        for settings in [
            FOLLOWER,
            "[databases.main]\npreset = 'leader'\npush_to = ['http://b:8080']",
            "[databases.main]\npreset = 'relay'\nqueue = 'http://q:8080'",
            "[cluster]\njoin = 'https://b:8080, http://c:8080'",
            "[cluster]\nmembers = 'a=http://127.0.0.1:1,b=https://b:1,c=http://c:1'",
        ] {
            let folder = tempfile::tempdir().unwrap();
            let refused = start(folder.path(), settings).unwrap_err();
            assert!(refused.message().contains("unencrypted"), "{refused}");
            let declared = format!("[tls]\nmode = 'external'\n{settings}");
            assert_eq!(start(folder.path(), &declared).unwrap(), PlainLinks::Allowed);

            // Its own files do not make it a node of an earlier release.
            std::fs::write(folder.path().join("node-id"), "1").unwrap();
            assert!(start(folder.path(), settings).is_err(), "{settings}");
        }
    }

    #[test]
    fn an_upgraded_node_keeps_its_links_until_its_addresses_change() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("node-id"), "1").unwrap();
        for _ in 0..2 {
            assert_eq!(start(folder.path(), FOLLOWER).unwrap(), PlainLinks::Allowed);
        }
        assert!(start(folder.path(), &FOLLOWER.replace("//a", "//b")).is_err());
        let secure = FOLLOWER.replace("http", "https");
        assert_eq!(start(folder.path(), &secure).unwrap(), PlainLinks::Refused);
    }
}
