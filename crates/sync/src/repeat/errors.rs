//! Decides whether a continuous sync tries again after an error.

use syncline_base::codes;
use syncline_base::error::{Error, Kind};

/// Which errors end a sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GiveUp {
    /// Those that will not pass by themselves.
    IfLasting,
    /// None, because other syncs share the process.
    Never,
}

/// How far a sync has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// No round has succeeded, so an error probably means a wrong command.
    Starting,
    /// The last round has succeeded, and its connections are still open.
    Connected,
    /// A round has succeeded, on connections that are closed by now.
    Reconnecting,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// A new connection reads a renewed token, and replaces the session of a restarted gateway or node.
    Reconnect,
    Wait,
    End,
}

pub(super) fn after(error: &Error, standing: Standing, is_site: bool, give_up: GiveUp) -> Next {
    let is_expired = matches!(error.code(), codes::ENDPOINT_LOGIN | codes::SESSION_EXPIRED);
    let is_transient =
        matches!(error.kind(), Kind::Unavailable | Kind::Retry | Kind::Unknown | Kind::Behind);
    if standing == Standing::Connected && is_expired {
        Next::Reconnect
    } else if is_transient
        || give_up == GiveUp::Never
        || standing != Standing::Starting && awaits_repair(error, is_site)
    {
        Next::Wait
    } else {
        Next::End
    }
}

/// Whether a sync that has already worked keeps trying after this error.
///
/// A database that has disappeared is probably being restored, and during a failover, A's address may lead to a standby
/// without a log. A site also waits while it is refused or all its tables are paused, because nobody is there to restart
/// it. Only a limit on deletes that the user has set ends it.
fn awaits_repair(error: &Error, is_site: bool) -> bool {
    let is_refused = error.kind() == Kind::Forbidden
        || matches!(
            error.code(),
            codes::ENDPOINT_LOGIN | codes::ENDPOINT_TLS_REFUSED | codes::HOST_REFUSED
        );
    let is_paused = error.table().is_some() && error.code() != codes::TOO_MANY_DELETES;
    matches!(error.code(), codes::ENDPOINT_NOT_FOUND | codes::LOG_UNAVAILABLE)
        || is_site && (is_refused || is_paused)
}
