//! A server's authentication, TLS and audit log, and the signals that reload or stop it.

use std::sync::Arc;
use std::time::Duration;

use syncline_api::{Audit, Jwt, Logins, Server, Tls, Tokens};
use syncline_base::error::Result;
use syncline_base::reloading;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::config::{self, Auth, Config, keys};

/// How long shutdown waits for the audit log.
const AUDIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct ServerSecurity {
    logins: Logins,
    tls: Option<Tls>,
    audit: Audit,
}

impl ServerSecurity {
    pub fn of(config: &Config) -> Result<ServerSecurity> {
        let audit = config.node.audit_log.as_deref().map(Audit::to_file).transpose()?;
        let tls = tls(&config.tls)?;
        Ok(ServerSecurity { logins: logins(config)?, tls, audit: audit.unwrap_or_default() })
    }

    /// Configures `server` with these settings.
    pub fn apply_to(&self, server: Server, config: &Config) -> Server {
        // Only a proxy can bring a client from another machine to a loopback address.
        let has_proxy = config.tls == config::Tls::External || config.node.listen.is_loopback();
        server
            .behind_proxy(has_proxy)
            .hosts(config.node.hosts.clone())
            .origins(config.node.origins.clone())
            .logins(self.logins.clone())
            .tls(self.tls.clone())
            .audit(self.audit.clone())
            .peers(config.peers.clone())
    }

    /// Flushes the audit log, with a timeout in case the disk hangs.
    pub async fn close(&self) {
        if tokio::time::timeout(AUDIT_FLUSH_TIMEOUT, self.audit.flush()).await.is_err() {
            tracing::error!(
                "writes to the audit log file are blocked: its last lines appear only in this log"
            );
        }
    }

    /// On another thread, so that a hung file system cannot block shutdown.
    pub fn reload_in_background(&self) {
        let security = self.clone();
        tokio::task::spawn_blocking(move || security.reload());
    }

    /// Reloads all files. An unusable file is logged, and its previous contents stay in effect.
    fn reload(&self) {
        tracing::info!("SIGHUP: reading secrets and certificates again");
        reloading::reload_all();
        self.audit.reopen();
    }
}

fn tls(tls: &config::Tls) -> Result<Option<Tls>> {
    match tls {
        config::Tls::Files { cert, key } => Tls::from_files(cert, key).map(Some),
        config::Tls::Off | config::Tls::External => Ok(None),
    }
}

fn logins(config: &Config) -> Result<Logins> {
    Ok(match &config.auth {
        Auth::None => Logins::None,
        Auth::Tokens(file) => Logins::Tokens(Tokens::from_file(file)?),
        Auth::Jwt { algorithm, key, audience } => {
            let jwt = Jwt::new(algorithm, &key.0)?.audience(audience.clone());
            Logins::Signed(Arc::new(jwt.key_file(config.written.secret_file(keys::JWT_KEY))))
        }
    })
}

/// `https` if this process terminates TLS.
pub(crate) fn scheme(config: &Config) -> &'static str {
    if matches!(config.tls, config::Tls::Files { .. }) { "https" } else { "http" }
}

/// SIGTERM and SIGINT stop the server; SIGHUP reloads its [`ServerSecurity`].
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    security: ServerSecurity,
}

impl Signals {
    pub fn listen(security: ServerSecurity) -> std::io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
            security,
        })
    }

    /// Waits for a signal that ends the process.
    pub async fn end(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hang_up.recv() => self.security.reload_in_background(),
            }
        }
    }
}
