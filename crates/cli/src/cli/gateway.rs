//! `gateway`: one database, served to `diff` and `sync` elsewhere.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use syncline_api::{Gateway, HttpLimits, Opener, ServedTables, Server};
use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;

use super::arguments::LogFormat;
use super::exit::{Exit, Failure, Outcome};
use super::security::{ServerSecurity, Signals, scheme};
use super::serve::{bind, stdin_ended};
use super::{configure, log};
use crate::config::{Config, Flag, keys};

/// The largest request, unless `limits.request` says otherwise: a batch of rows, or one large row.
const REQUEST: usize = 64 << 20;

#[derive(Debug, Args)]
pub struct GatewayArgs {
    /// The database: sqlite:PATH, a path, postgres://…, or mysql://…
    #[arg(value_name = "ENDPOINT", env = "SYNCLINE_ENDPOINT", hide_env_values = true)]
    pub endpoint: String,
    /// Where diff and sync connect.
    #[arg(long, value_name = "ADDR")]
    pub listen: Option<String>,
    /// A configuration file. A gateway uses `[tls]`, `[auth]`, `[limits]`, node.listen and node.hosts.
    #[arg(short, long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Refuses all writes.
    #[arg(long)]
    pub read_only: bool,
    /// Serves only these tables, separated by commas. Clients cannot see, read, write or create any other.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub tables: Vec<String>,
    /// Does not serve this table; may be given several times, or with commas.
    #[arg(long, value_name = "TABLE", value_delimiter = ',')]
    pub exclude: Vec<String>,
    /// How log lines are written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Ends when standard input does (for a parent that must not leave it behind).
    #[arg(long, hide = true)]
    pub until_stdin_ends: bool,
}

pub(crate) fn run(arguments: &GatewayArgs) -> Outcome {
    log::begin(arguments.log_format);
    log::ended(arguments.log_format, start(arguments))
}

fn start(arguments: &GatewayArgs) -> Outcome {
    let listen = arguments.listen.clone();
    let flags = listen.map(|value| Flag { flag: "--listen", key: keys::LISTEN, value });
    let config = configure::load_gateway(arguments.config.as_deref(), flags.into_iter().collect())?;
    // Open it now, so that the operator sees a wrong address before a client does.
    let mut database = open(&arguments.endpoint, Access::Read)?;
    let address = database.address().to_owned();
    let served = served_tables(&mut *database, arguments)?;
    drop(database);
    let security = ServerSecurity::of(&config)?;
    let server = server(&config, &security, arguments, served);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(serve(&config, security, server, &address, arguments.until_stdin_ends))
}

/// A name that the database lacks gets only a warning, because a site may create that table.
fn served_tables(database: &mut dyn Endpoint, arguments: &GatewayArgs) -> Result<ServedTables> {
    let (tables, exclude) = (quoting::items(&arguments.tables), quoting::items(&arguments.exclude));
    // An unset variable must not leave a table served that it was meant to hide.
    if tables.iter().chain(&exclude).any(String::is_empty) {
        let message = "a table's name in --tables or --exclude is empty";
        return Err(Error::invalid(codes::ARGUMENT_INVALID, message)
            .hint("if a variable should give the name, check that the variable is set"));
    }
    let (served, missing) = ServedTables::new(database, &tables, &exclude)?;
    log::warn(missing.iter().map(|name| {
        format!(
            "--tables or --exclude names the table {name}, which the database does not have yet"
        )
    }));
    Ok(served)
}

fn server(
    config: &Config,
    security: &ServerSecurity,
    arguments: &GatewayArgs,
    served: ServedTables,
) -> Server {
    let endpoint = arguments.endpoint.clone();
    let opener: Arc<Opener> = Arc::new(move |access| open(&endpoint, access));
    let advertise = config.node.advertise.clone().unwrap_or_default();
    let server = Server::new(&config.node.name, advertise);
    let gateway = Gateway::new(opener, arguments.read_only).serving(served);
    let server = server.limits(limits(config)).gateway(gateway);
    security.apply_to(server, config)
}

fn limits(config: &Config) -> HttpLimits {
    let is_explicit = config.written.is_explicit(keys::REQUEST_LIMIT);
    let limits = config.limits.http.clone();
    if is_explicit { limits } else { HttpLimits { body: REQUEST, ..limits } }
}

async fn serve(
    config: &Config,
    security: ServerSecurity,
    server: Server,
    address: &str,
    until_stdin_ends: bool,
) -> Outcome {
    let listener = bind(&config.node.listen, "--listen").await?;
    let mut signals = Signals::listen(security.clone())?;
    let scheme = scheme(config);
    tracing::info!("gateway of {address} at {scheme}://{}", listener.local_addr()?);
    let shutdown = async {
        let end = tokio::select! {
            end = signals.end() => end,
            () = stdin_ended(until_stdin_ends) => "the parent process has exited",
        };
        tracing::info!("draining: {end}");
    };
    let served = server.serve(listener, None, shutdown).await;
    security.close().await;
    served.map_err(Failure::from)?;
    Ok(Exit::Yes)
}
