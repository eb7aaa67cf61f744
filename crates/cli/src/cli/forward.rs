//! `forward`: publishes a database's commits to a queue, from a process of its own.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use syncline_base::background::{Background, StopGuard};
use syncline_base::change::Position;
use syncline_base::net::Address;
use syncline_base::net::http::Target;
use syncline_base::{codes, quoting};
use syncline_engine::{
    BackingPlace, Heartbeat, LogForwarder, LogOrigin, NodeOrigin, ReportReader, backing_log,
};
use syncline_sync::endpoint::http::Credentials;
use syncline_transport::link::Link;
use syncline_transport::queue::{self, Topic, TopicKind};

use super::arguments::LogFormat;
use super::comparison::duration;
use super::exit::{Exit, Failure, Outcome};
use super::log;
use super::runtime::stop_on_signals;
use super::target::is_node;
use crate::config::server_place;

const RETRY: Duration = Duration::from_millis(200);
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
const KEEP_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Args)]
pub struct ForwardArgs {
    /// A node, http(s)://HOST:PORT or with /DATABASE; or a backing database: sqlite:PATH, postgres://…
    pub from: String,
    /// The queue: http(s)://NODE, nats://…, kafka://… or sqs://…. SYNCLINE_TOKEN holds a token for nodes.
    #[arg(env = "SYNCLINE_QUEUE", hide_env_values = true)]
    pub to: String,
    // Must precede `database`, because clap removes each value that it has read.
    #[command(flatten)]
    explicit_database: ExplicitDatabase,
    /// The database to forward, and its name at the destinations. A /NAME at the end of FROM takes precedence.
    #[arg(long, value_name = "DB", default_value = "main")]
    pub database: String,
    /// This forwarder's name in the node's status.
    #[arg(long, default_value = "forwarder")]
    pub name: String,
    /// How often to publish a heartbeat while idle. Use the same value as the destinations' `heartbeat`.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1s")]
    pub heartbeat: Duration,
    /// How log lines are written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
}

/// The value of `--database` if the user gave one. Unlike the default, it causes a warning if the URL overrides it.
#[derive(Debug)]
struct ExplicitDatabase(Option<String>);

impl FromArgMatches for ExplicitDatabase {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_explicit = matches.value_source("database") == Some(ValueSource::CommandLine);
        Ok(Self(matches.get_one::<String>("database").filter(|_| is_explicit).cloned()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for ExplicitDatabase {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

pub(crate) fn run(arguments: &ForwardArgs) -> Outcome {
    log::begin(arguments.log_format);
    log::ended(arguments.log_format, start(arguments))
}

fn start(arguments: &ForwardArgs) -> Outcome {
    let (broker, from) = (queue::broker(&arguments.to)?, arguments.from.as_str());
    let target = is_node(from).then(|| Target::read(from)).transpose().map_err(bad_source)?;
    let in_url = target.as_ref().and_then(|it| it.path.strip_prefix('/'));
    let database = in_url.unwrap_or(&arguments.database).to_owned();
    // Here the URL takes precedence. Changing that would make existing forwarders publish another database.
    if let Some(ignored) = arguments.explicit_database.0.as_ref().filter(|it| **it != database) {
        tracing::warn!(
            "ignoring {}, because the URL names {database}",
            quoting::command("--database {}", &[&ignored])
        );
    }
    let ca = target.as_ref().and_then(|it| it.ca.clone());
    let nodes: Vec<&str> = [from, &arguments.to].into_iter().filter(|url| is_node(url)).collect();
    let peers = Credentials::for_urls(&nodes)?.into_peers(ca);
    let node = target.map(|it| {
        NodeOrigin::new(Link::new(&database, &peers, None), it.origin(), arguments.name.clone())
    });
    let origin: Box<dyn LogOrigin> = match node.clone() {
        Some(node) => Box::new(node),
        None => backing_log(backing(from)?),
    };
    tracing::info!("forwarding {database} to {broker}");
    let topic = Topic {
        database,
        kind: TopicKind::Commits,
        node: arguments.name.clone(),
        keep_for: KEEP_FOR,
        peers,
    };
    let heartbeat = Heartbeat::every(arguments.heartbeat);
    let reports = ReportReader::new(broker.clone(), topic.clone(), heartbeat);
    let (_thread, resends) = collect_reports(reports, node)?;
    forward(LogForwarder::new(origin, broker, topic, heartbeat), &resends)
}

fn bad_source(why: &str) -> Failure {
    let message = format!("FROM cannot be forwarded: {why}");
    Failure::new(
        Exit::Usage,
        codes::FORWARD_SOURCE,
        &message,
        "give a node's URL, sqlite:PATH or postgres://…",
    )
}

fn backing(from: &str) -> Result<BackingPlace, Failure> {
    if Address::new(from).is_postgres() {
        return Ok(BackingPlace::Server(server_place(from)?));
    }
    let file = PathBuf::from(from.strip_prefix("sqlite:").unwrap_or(from));
    file.is_file()
        .then_some(BackingPlace::File(file))
        .ok_or_else(|| bad_source("there is no such file"))
}

/// Passes reports on to the node, and yields the positions from which destinations ask for a resend.
fn collect_reports(
    mut reader: ReportReader,
    node: Option<NodeOrigin>,
) -> Result<(StopGuard, Receiver<Position>), Failure> {
    let (ask, asked) = sync_channel(1);
    let thread = Background::spawn("reports", move |stop| {
        while stop.sleep(RETRY) {
            // A destination repeats its report, so none has to get through.
            for report in reader.read().unwrap_or_default() {
                let _ = node.as_ref().map(|node| node.pass_on(&report));
                let _ = report.asks_resend.then(|| ask.try_send(report.position));
            }
        }
    })?;
    Ok((thread.detach(), asked))
}

fn forward(mut forwarder: LogForwarder, resends: &Receiver<Position>) -> Outcome {
    let stop = stop_on_signals()?;
    let (mut failure, mut shown) = ("", None::<(Position, Instant)>);
    while !stop.load(Ordering::Relaxed) {
        resends.try_iter().for_each(|position| forwarder.resend_from(position));
        if let Err(error) = forwarder.step() {
            if std::mem::replace(&mut failure, error.code()) != error.code()
                && error.code() != codes::QUEUE_UNAVAILABLE
            {
                tracing::warn!("trying again: {error}");
            }
            shown = None;
            std::thread::sleep(RETRY);
        } else if let Some(position) = forwarder.published
            && shown.is_none_or(|(last, at)| last != position && at.elapsed() >= PROGRESS_EVERY)
        {
            tracing::info!("published up to version {}", position.version);
            (failure, shown) = ("", Some((position, Instant::now())));
        }
    }
    Ok(Exit::Yes)
}
