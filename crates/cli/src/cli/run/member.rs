//! `run` as a node of a cluster: what `serve` does, with published ports, and with the command while this node leads.
//!
//! ```text
//! listen ─► open ─► serve, and supervise the command ─► hand over ─► answer the last requests ─► close
//! ```

use std::time::Duration;

use rustix::fs::Mode;
use syncline_base::error::Error;
use syncline_engine::{
    Cluster, ClusterApplication, Database, DatabaseOptions, Launch, flush_backups,
};

use super::arguments::RunArgs;
use super::child::SignalInbox;
use super::ports::Ports;
use super::supervision::{Started, Supervision};
use crate::cli::exit::Failure;
use crate::cli::security::ServerSecurity;
use crate::cli::serve::any_stopped;
use crate::cli::shutdown::{blocking, close_databases, fatal, finish_timeout};
use crate::cli::supervisor;
use crate::config::Config;

const CONFLICT_POLL: Duration = Duration::from_millis(500);
/// The requests that wait at a stopping node need the next leader's command to start.
const LAST_REQUESTS: Duration = Duration::from_secs(70);

pub(super) async fn run(
    config: &Config,
    arguments: &RunArgs,
    (launch, mark, umask): (Launch, &str, Mode),
    signals: &mut SignalInbox,
) -> Result<i32, Failure> {
    let mut ports = Ports::bind(config, arguments).await?;
    let security = ServerSecurity::of(config)?;
    signals.security = Some(security.clone());
    let options = config.cluster_options(&ports.advertise).expect("the node is in a cluster");
    let started = Cluster::start(options, config.placed_options(&ports.advertise), false).await;
    let cluster = started.map_err(Failure::at_start)?;
    let (member, databases) = open(config, &cluster, &ports.advertise, launch).await?;

    let proxy = ports.publish(config, arguments).expect("a cluster has a published port");
    tokio::spawn(proxy.clone().follow_leader(member.clone(), config.peers.clone()));
    let drain = ports.serve(config, &security, &databases, |server| {
        server.cluster(Some(cluster.clone())).proxy(Some(proxy.clone()))
    })?;
    supervisor::ready();

    let mut supervision = Supervision {
        application: member.application.clone(),
        cluster: Some(member.clone()),
        proxy: proxy.clone(),
        arguments,
        umask,
        mark,
        drain: config.limits.http.drain,
        patience: finish_timeout(config),
        started: Started::default(),
    };
    let outcome = tokio::select! {
        _ = supervision.run(signals) => Ok(0),
        (code, why) = any_stopped(&databases, Some(&cluster)) => Err(fatal(code, &why)),
        conflict = conflict(&member) => Err(conflict.into()),
    };
    supervisor::stopping();
    supervision.abort(signals).await;

    let last_requests = if outcome.is_ok() { LAST_REQUESTS } else { Duration::ZERO };
    let handed_over = async {
        flush_backups(&databases).await;
        cluster.hand_over_all().await;
        let has_successor = member.may_be_led_elsewhere();
        proxy.stop(if has_successor { last_requests } else { Duration::ZERO }).await;
    };
    tokio::select! {
        () = handed_over => {}
        _ = signals.stop() => proxy.stop(Duration::ZERO).await,
    }
    drain.await;
    let closed = close_databases(databases, Some(&cluster), finish_timeout(config)).await;
    security.close().await;
    outcome.and_then(|code| closed.map(|()| code))
}

/// Returns the mirrors, and all databases in the order of the configuration.
async fn open(
    config: &Config,
    cluster: &Cluster,
    advertise: &str,
    launch: Launch,
) -> Result<(ClusterApplication, Vec<Database>), Failure> {
    let all: Vec<_> = config
        .databases
        .iter()
        .map(|it| (it.options(config, advertise, false), it.managed))
        .collect();
    let cluster = cluster.clone();
    let opened = blocking(move || {
        let mirrors =
            all.iter().map(|(options, _)| options).filter(|it| it.replication.mirror.is_some());
        let member = cluster.open_application(mirrors.cloned().collect(), &launch)?;
        let mut files = member.application.files().iter().cloned();
        let open = |(options, is_managed): (DatabaseOptions, bool)| match options.replication.mirror
        {
            Some(_) => Ok(files.next().expect("each mirror is open")),
            None if is_managed => cluster.open(options),
            None => Database::open(options),
        };
        let databases = all.into_iter().map(open).collect::<Result<Vec<_>, Error>>()?;
        Ok((member, databases))
    });
    opened.await.flatten().map_err(Failure::at_start)
}

/// Resolves a lease after the nodes' files were found to differ, so that the other nodes see that too.
async fn conflict(member: &ClusterApplication) -> Error {
    loop {
        tokio::time::sleep(CONFLICT_POLL).await;
        if let Some(conflict) = member.conflict() {
            tokio::time::sleep(member.cluster.lease()).await;
            return conflict;
        }
    }
}
