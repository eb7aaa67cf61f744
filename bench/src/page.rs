//! Makes `bench/RESULTS.md` from the rows of one run: a summary, the method, and a table for each preset.

use std::fmt::Write;
use std::path::PathBuf;

use crate::{Result, Settings};

/// What the page is made of.
#[derive(clap::Args)]
pub struct Args {
    /// What the other commands wrote to `--out`.
    rows: PathBuf,
    /// The lines about the machine.
    facts: PathBuf,
}

/// A line of the summary.
struct Headline {
    title: &'static str,
    baseline: &'static str,
    /// Its rows contain all of these.
    words: &'static [&'static str],
}

const HEADLINES: &[Headline] = &[
    Headline {
        title: "one node, inserts, 1 client",
        baseline: "PostgreSQL",
        words: &["http: inserts, 1 at once"],
    },
    Headline {
        title: "one node, inserts, 64 clients",
        baseline: "PostgreSQL",
        words: &["http: inserts, 64 at once"],
    },
    Headline {
        title: "one node, TPC-B in 7 requests, 16 clients, concurrent",
        baseline: "PostgreSQL",
        words: &["transactions: one node, TPC-B, 16 clients, concurrent"],
    },
    Headline {
        title: "one node, `pgbench -N` in 5 requests, 16 clients, concurrent",
        baseline: "PostgreSQL",
        words: &["transactions: one node, `pgbench -N`, 16 clients, concurrent"],
    },
    Headline {
        title: "one node, `pgbench -N` in 5 requests, 16 clients, serial",
        baseline: "PostgreSQL",
        words: &["transactions: one node, `pgbench -N`, 16 clients, serial"],
    },
    Headline {
        title: "`quorum`, TPC-B in 7 requests, 16 clients, concurrent",
        baseline: "PostgreSQL with a synchronous standby",
        words: &["transactions: `quorum`, TPC-B, 16 clients, concurrent"],
    },
    Headline {
        title: "the library, inserts, 1 thread",
        baseline: "plain SQLite",
        words: &["engine: 1 writer,"],
    },
    Headline { title: "`import` of a CSV file", baseline: "plain SQLite", words: &["import: "] },
    Headline {
        title: "`leader`, inserts, 1 client",
        baseline: "PostgreSQL with a synchronous standby",
        words: &["leader: inserts", " 1 client,", "PostgreSQL"],
    },
    Headline {
        title: "`leader`, inserts, 64 clients",
        baseline: "PostgreSQL with a synchronous standby",
        words: &["leader: inserts", " 64 clients,", "PostgreSQL"],
    },
    Headline {
        title: "`quorum`, inserts, 64 clients",
        baseline: "etcd",
        words: &["cluster: inserts", "etcd"],
    },
    Headline {
        title: "`quorum`, linearizable reads, 64 clients",
        baseline: "etcd",
        words: &["cluster: linearizable reads"],
    },
    Headline {
        title: "`quorum`, a transaction over two databases, 16 clients",
        baseline: "both rows in one database",
        words: &["cluster: transaction", "16 clients"],
    },
    Headline {
        title: "`relay`, a backlog through NATS",
        baseline: "NATS, only storing a message for each row",
        words: &["relay: backlog"],
    },
    Headline {
        title: "`writers`, inserts at three nodes",
        baseline: "Galera, which also checks for conflicts before it answers",
        words: &["writers: three nodes", "Galera"],
    },
    Headline {
        title: "`diff` of two SQLite files",
        baseline: "`sqldiff`",
        words: &["diff: ", "sqldiff"],
    },
    Headline {
        title: "`sync` into an empty PostgreSQL table",
        baseline: "`COPY`",
        words: &["sync: "],
    },
];

/// A table of the page.
struct Section {
    title: &'static str,
    introduction: &'static str,
    /// Its rows begin with one of these.
    prefixes: &'static [&'static str],
}

const SECTIONS: &[Section] = &[
    Section {
        title: "One node",
        introduction: "Each insert is one durable transaction of one row. *Plain groups* is a minimal group commit on\n\
            SQLite, without a log, digests or receipts. The *constant handler* is the same HTTP server without a database.",
        prefixes: &["http", "websocket", "cursor", "engine", "read", "import", "report"],
    },
    Section {
        title: "Transactions",
        introduction: "pgbench's tables with 800,000 accounts. Each statement, BEGIN and COMMIT too, is a request over HTTP unless\n\
            the row says otherwise. PostgreSQL runs prepared statements at READ COMMITTED and locks the hot row. Beside `quorum`\n\
            it has a synchronous standby. Syncline is serializable, and its clients retry after a conflict.",
        prefixes: &["transactions"],
    },
    Section {
        title: "Readers",
        introduction: "A writer and its readers over a SQLite file, and over PostgreSQL. There, *plain groups* is the same\n\
            group commit through `tokio-postgres`.",
        prefixes: &["apply", "visible", "postgres"],
    },
    Section {
        title: "Leader and followers",
        introduction: "Syncline and PostgreSQL answer when a commit is on both disks. MariaDB's replica confirms before its\n\
            fsync, as by default.",
        prefixes: &["leader"],
    },
    Section {
        title: "Cluster",
        introduction: "Three nodes, and three members of each baseline. The shim cannot delay etcd's fsyncs, so etcd has no row\n\
            with a delay. hiqlite is set to fsync each write, which is not its default.",
        prefixes: &["cluster"],
    },
    Section {
        title: "Relay",
        introduction: "The backlog is timed from the start of both nodes until the destination has applied the last commit.",
        prefixes: &["relay"],
    },
    Section {
        title: "Many writers",
        introduction: "Rates include the time until every writer has merged everything. All rows have the same text, so\n\
            batches compress better than most real ones. Under load, a write waits for fsyncs that are under way at the\n\
            shared log and at the other writer, beside its own.",
        prefixes: &["writers"],
    },
    Section {
        title: "Backups",
        introduction: "Both back up the flights to a folder once a second, and get the same updates of uniformly random rows.\n\
            The rate of inserts is the median of 21 measurements of 4 s natively, and of 11 with the delay.",
        prefixes: &["backup"],
    },
    Section {
        title: "Mirror",
        introduction: "`bench/mirror/run` measures an application on Python's SQLite, with 100,000 accounts and no busy timeout. A\n\
            transaction reads and updates a random account, and inserts an event. The copy is a follower's `copy_file`, or the\n\
            file of `litestream restore -f`, and is polled every 2 ms. The mirror runs at its default interval of 10 ms;\n\
            Litestream's default is 1 s. The shim cannot delay Litestream's fsyncs, so the rows with a delay favour it.\n\
            The last rows compare two sizes of a file with rows of 1 KB, in one run each.",
        prefixes: &["mirror"],
    },
    Section {
        title: "Diff and sync",
        introduction: "Whole runs of the commands. Through a gateway, the figure is what crosses the network.",
        prefixes: &["diff", "sync"],
    },
    Section {
        title: "Following a log",
        introduction: "`bench/logs/run` measures `sync --log --every 0s` and the server's own replication, in turns. The source and\n\
            each copy have a server of their own, with durable commits. Catching up includes the follower's start. A replica's first\n\
            load replays the inserts. Lag runs from the answer to a commit until a client that polls the copy has read the change.\n\
            A subscription keeps its default of `synchronous_commit = off`, so it does not wait for the copy's disk, while Syncline does.",
        prefixes: &["logs"],
    },
    Section {
        title: "Many sites",
        introduction: "SQLite files sync into PostgreSQL through a gateway, each with its own token. A proxy counts bytes and round trips.",
        prefixes: &["sites"],
    },
    Section {
        title: "Beside the last release",
        introduction: "The baseline is the last release of Syncline. The two programs take turns in going first, for 11\n\
            measurements each.",
        prefixes: &["previous"],
    },
];

/// The `page` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let rows = std::fs::read_to_string(&args.rows)?;
    let rows: Vec<&str> = rows.lines().collect();
    let facts = std::fs::read_to_string(&args.facts)?;
    let Settings { runs, seconds, .. } = settings;

    println!("# Benchmarks\n");
    println!(
        "Every figure stands beside a baseline from the same run. **A ratio above 1 means that Syncline is better.**"
    );
    println!(
        "Each durable figure is taken natively, and with 3 ms added to every fsync, as on a network disk.\n"
    );
    println!("{}", summary(&rows)?);
    println!("## Method\n");
    println!(
        "`bench/run` made this page in one run, on an otherwise idle machine. A figure is the median of {runs} measurements"
    );
    println!(
        "({seconds} s each for a rate), and Syncline and the baseline take turns. All nodes, baselines and load generators"
    );
    println!(
        "share the cores and the disk, so only the ratios carry over to other machines. Between runs, a native ratio"
    );
    println!("moves by a tenth or more. A preloaded shim adds the delay.\n");
    print!("{facts}");
    print!("{}", tables(&rows)?);
    Ok(())
}

/// The headlines, those with a native ratio of at least 1 first.
fn summary(rows: &[&str]) -> Result<String> {
    let mut ahead = String::new();
    let mut behind = String::new();
    for headline in HEADLINES {
        let Some(native) = ratio(rows, headline, false) else { continue };
        let delayed = ratio(rows, headline, true).unwrap_or_default();
        let table = if native.parse::<f64>()? >= 1.0 { &mut ahead } else { &mut behind };
        writeln!(table, "| {} | {} | {native} | {delayed} |", headline.title, headline.baseline)?;
    }
    let columns = "| baseline | native | + 3 ms |\n| --- | --- | --: | --: |";
    Ok(format!("| Syncline is faster {columns}\n{ahead}\n| Syncline is slower {columns}\n{behind}"))
}

fn ratio<'a>(rows: &[&'a str], headline: &Headline, is_delayed: bool) -> Option<&'a str> {
    let is_wanted = |row: &&&str| {
        let has_words = headline.words.iter().all(|word| row.contains(word));
        has_words && row.contains(", + 3 ms |") == is_delayed
    };
    let cell = rows.iter().find(is_wanted)?.split('|').nth(4)?.trim();
    Some(cell).filter(|cell| !cell.is_empty())
}

/// Fails if a row belongs to no section, so that no measurement is dropped unnoticed.
fn tables(rows: &[&str]) -> Result<String> {
    let mut text = String::new();
    let mut left = rows.to_vec();
    for Section { title, introduction, prefixes } in SECTIONS {
        writeln!(text, "\n## {title}\n\n{introduction}\n")?;
        writeln!(text, "| measured | Syncline | baseline | ratio | notes |")?;
        writeln!(text, "| --- | --: | --: | --: | --- |")?;
        for prefix in *prefixes {
            let start = format!("| {prefix}");
            for row in left.extract_if(.., |row| row.starts_with(&start)) {
                // The title says it already.
                let short = row.replacen(&format!("{start}: "), "| ", 1);
                writeln!(text, "{}", if prefixes.len() == 1 { &short } else { row })?;
            }
        }
    }
    match left.first() {
        Some(row) => Err(format!("no section takes this row: {row}").into()),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_puts_losses_into_a_table_of_their_own() {
        let rows = [
            "| http: inserts, 1 at once, + 3 ms | 2/s | 1/s PostgreSQL | 2.00 | |",
            "| http: inserts, 1 at once, native | 1/s | 2/s PostgreSQL | 0.50 | |",
            "| cluster: inserts, 64 clients, native | 3/s | 1/s etcd | 3.00 | |",
        ];
        let text = summary(&rows).unwrap();
        let (ahead, behind) = text.split_once("slower").unwrap();
        assert!(ahead.contains("64 clients | etcd | 3.00 |  |"), "{text}");
        assert!(behind.contains("1 client | PostgreSQL | 0.50 | 2.00 |"), "{text}");
    }

    #[test]
    fn a_row_without_a_section_is_an_error() {
        assert!(tables(&["| relay: backlog | 1/s | | | |"]).unwrap().contains("\n| backlog | 1/s"));
        assert!(tables(&["| teleport: rows | 1/s | | | |"]).is_err());
    }

    #[test]
    fn the_readme_quotes_rows_of_the_results() {
        let results = include_str!("../RESULTS.md");
        let readme = include_str!("../../README.md").lines();
        let table = readme.skip_while(|line| !line.contains("(bench/RESULTS.md)")).skip(2);
        let quoted: Vec<&str> = table.take_while(|line| line.starts_with('|')).collect();
        assert_eq!(quoted.len(), 3);
        for line in quoted {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let baseline = cells[3].rsplit(' ').next().unwrap();
            let rates = format!("| {} | {baseline} ", cells[2]);
            let ratio = format!("| {} |", cells[4]);
            assert!(
                results.lines().any(|row| row.contains(&rates) && row.contains(&ratio)),
                "{line}"
            );
        }
    }
}
