//! Runs the credential chain of `reqsign`, which leaves files, requests, programs and hashing to its caller.

use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use reqsign_aws_core::DefaultCredentialProvider;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, OsEnv, ProvideCredential,
};
use ring::{digest, hmac};

use super::credentials::AccessKey;
use crate::net::Peers;
use crate::net::http_client::{HttpClient, Timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const LARGEST_RESPONSE: usize = 1 << 20;

pub(super) async fn find_key() -> Result<AccessKey, String> {
    let context = Context::new()
        .with_env(OsEnv)
        .with_file_read(Host)
        .with_http_send(Host)
        .with_command_execute(Host)
        .with_crypto(Host);
    let found = DefaultCredentialProvider::new().provide_credential(&context).await;
    let found =
        found.map_err(|error| format!("the credentials for AWS cannot be loaded: {error}"))?;
    let credential = found.ok_or(
        "no credentials for AWS were found in the environment, a profile, a web identity, the container or the instance; the log says why a source failed",
    )?;
    Ok(AccessKey {
        id: credential.access_key_id,
        secret: credential.secret_access_key,
        session_token: credential.session_token,
        expires: credential.expires_in.map(|at| at.as_system_time()),
    })
}

/// A malformed file gives none. The credential chain reports that, if it needs the file.
#[cfg(feature = "cloud")]
pub(super) async fn profile_region() -> Option<String> {
    let context = Context::new().with_env(OsEnv).with_file_read(Host);
    let profile = reqsign_aws_core::SharedConfig::new().load(&context).await.ok()?;
    // The library keeps a comment that follows the value.
    profile.region()?.split_whitespace().next().map(String::from)
}

#[derive(Debug)]
struct Host;

impl FileRead for Host {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        std::fs::read(path).map_err(|error| Error::unexpected(format!("{path}: {error}")))
    }
}

impl HttpSend for Host {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        let host = request.uri().host().unwrap_or_default().to_owned();
        let failed = |why: &dyn std::fmt::Display| Error::unexpected(format!("{host}: {why}"));
        let client = HttpClient::new(Peers::default());
        let sent = client.send(request, Timeout::Total(REQUEST_TIMEOUT)).await;
        let mut received = sent.map_err(|lost| failed(&lost))?;
        let mut body = Vec::new();
        while let Some(chunk) = received.chunk().await.map_err(|lost| failed(&lost))? {
            body.extend_from_slice(&chunk);
            if body.len() > LARGEST_RESPONSE {
                return Err(failed(&"the response is too large"));
            }
        }
        let mut response = Response::new(Bytes::from(body));
        *response.status_mut() = received.status;
        *response.headers_mut() = received.headers;
        Ok(response)
    }
}

impl CommandExecute for Host {
    async fn command_execute(
        &self,
        program: &str,
        arguments: &[&str],
    ) -> reqsign_core::Result<CommandOutput> {
        let mut command = tokio::process::Command::new(program);
        command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await;
        let output = output.map_err(|error| Error::unexpected(format!("{program}: {error}")))?;
        let status = output.status.code().unwrap_or(-1);
        Ok(CommandOutput { status, stdout: output.stdout, stderr: output.stderr })
    }
}

fn array<const N: usize>(hash: impl AsRef<[u8]>) -> reqsign_core::Result<[u8; N]> {
    Ok(hash.as_ref().try_into().expect("the algorithm has this length"))
}

impl CryptoProvider for Host {
    fn sha1(&self, input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}
