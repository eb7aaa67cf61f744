//! Rows about the build and the machine, for the page's method.

use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::Instant;

use crate::postgres::{Postgres, checked};
use crate::table::{Latencies, Row};
use crate::{Result, Settings};

/// How the measured program was built.
#[derive(clap::Args)]
pub struct Args {
    /// The commit of its source.
    #[arg(long)]
    commit: String,
    /// Its Cargo profile, or `pgo`.
    #[arg(long)]
    profile: String,
}

/// The `facts` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let publish = |name: &str, ours: String| {
        let what = format!("facts: {name}, {}", settings.sync_label());
        Row { what, ours, ..Row::default() }.publish(settings)
    };
    let mut syncs = syncs(settings)?;
    publish(
        "fsync",
        format!("{:.2} ms (p99 {:.2} ms)", syncs.quantile(0.5), syncs.quantile(0.99)),
    )?;
    if settings.delay_us > 0 {
        return Ok(());
    }

    let rust = version("rustc", "--version")?;
    let sqlite = rusqlite::version();
    publish("commit", args.commit.clone())?;
    let build = match args.profile.as_str() {
        "release" => "the program of `cargo install`".into(),
        "pgo" => "the [production build](../packaging/README.md#a-production-build)".into(),
        profile => format!("`cargo build --profile {profile}`"),
    };
    publish("build", format!("{build}, Rust {rust}, SQLite {sqlite}"))?;

    let memory = proc_field("/proc/meminfo", "MemTotal")?;
    let gib = memory.trim_end_matches(" kB").trim().parse::<f64>()? / (1 << 20) as f64;
    publish("cores", std::thread::available_parallelism()?.to_string())?;
    publish("processor", proc_field("/proc/cpuinfo", "model name")?)?;
    publish("memory", format!("{gib:.0} GiB"))?;

    let postgres = Postgres::start(settings)?.version.clone();
    let etcd = version("etcd", "--version")?;
    let litestream = version("litestream", "version")?;
    publish("baselines", format!("PostgreSQL {postgres}, etcd {etcd}, Litestream {litestream}"))?;
    publish("samples", format!("{} runs, of {} s each for a rate", settings.runs, settings.seconds))
}

fn version(program: &str, argument: &str) -> Result<String> {
    let output = checked(Command::new(program).arg(argument))?;
    let number = output.split_whitespace().find(|word| word.contains('.'));
    Ok(number.ok_or_else(|| format!("{program} prints no version"))?.trim_start_matches('v').into())
}

fn proc_field(path: &str, field: &str) -> Result<String> {
    let text = std::fs::read_to_string(path)?;
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.split_once(':'));
    Ok(line.map_or("unknown", |(_, value)| value.trim()).to_owned())
}

fn syncs(settings: &Settings) -> Result<Latencies> {
    let dir = settings.fresh_dir()?;
    let mut file = File::create(dir.path().join("sync"))?;
    let mut latencies = Latencies::default();
    for _ in 0..500 {
        file.write_all(&[1; 4096])?;
        let begun = Instant::now();
        file.sync_data()?;
        latencies.record(begun.elapsed());
    }
    Ok(latencies)
}
