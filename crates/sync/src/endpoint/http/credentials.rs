//! The token that a command sends to nodes, and the authority that it trusts.
//!
//! The operator's token in `SYNCLINE_DIR` is only ever paired with that folder's authority. So a server gets it only
//! after it has shown a certificate from the folder, whatever else the system trusts.

use std::path::PathBuf;

use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{ADMIN_TOKEN, CA_CERTIFICATE, ClusterFolder};
use syncline_base::net::plain_link::PlainLinks;
use syncline_base::net::{Address, Peers};
use syncline_base::reloading::SecretFile;

use super::login::Login;

pub struct Credentials {
    pub login: Login,
    token_file: Option<SecretFile>,
    /// The folder of `syncline init`, if all the addresses are its nodes'.
    folder: Option<ClusterFolder>,
}

impl Credentials {
    /// For a command that sends one token to all of `urls`. A token in the environment outranks the folder's.
    pub fn for_urls(urls: &[&str]) -> Result<Credentials> {
        // A command without TLS does not depend on the folder, which may not exist yet.
        let has_tls = urls.iter().any(|url| Address::new(url).scheme == Some("https"));
        Credentials::with_folder(
            urls,
            if has_tls { ClusterFolder::from_environment()? } else { None },
        )
    }

    /// The same with this folder, whatever the environment names.
    pub fn with_folder(urls: &[&str], folder: Option<ClusterFolder>) -> Result<Credentials> {
        let mut login = Login::from_environment()?;
        let mut token_file = Login::token_file().map(SecretFile::at);
        let folder = folder.filter(|folder| urls.iter().all(|url| folder.list.covers(url)));
        if let Some(folder) = &folder
            && login.token.is_none()
            && !folder.list.nodes.is_empty()
        {
            token_file = Some(SecretFile::at(folder.path.join(ADMIN_TOKEN)));
            login.token = Some(folder.read(ADMIN_TOKEN)?.trim().to_owned());
        }
        if login.token.is_some() {
            urls.iter().try_for_each(|url| PlainLinks::from_environment().check(url))?;
        }
        Ok(Credentials { login, token_file, folder })
    }

    /// The file of the only authority to trust; none for the system's.
    pub fn ca(&self) -> Option<PathBuf> {
        self.folder.as_ref().map(|folder| folder.path.join(CA_CERTIFICATE))
    }

    /// The admin address of the node whose client address is `url`, if the folder lists it.
    pub fn admin_of(&self, url: &str) -> Option<String> {
        self.folder.as_ref()?.list.admin_of(url).map(String::from)
    }

    /// For a command that runs for long: it follows the token's file. `ca` applies to servers outside the folder.
    pub fn into_peers(self, ca: Option<PathBuf>) -> Peers {
        let ca = self.ca().or(ca);
        Peers::with_token_file(self.login.token, self.token_file, ca)
    }
}
