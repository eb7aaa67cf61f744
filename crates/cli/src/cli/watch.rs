//! `status --watch`: refreshes the status every second, with changes and rates.
//!
//! ```text
//! a terminal      one screen, drawn in place; changed cells stand out; q or Ctrl-C leaves it as it was
//! anything else   a line a database and second
//! --json          an object a second
//! ```
//!
//! Watching continues across restarts of the node, and reports each outage and recovery once.
//!
//! Left out: scrolling (what does not fit below is cut off), several nodes on one screen.

use std::collections::{BTreeMap, VecDeque};
use std::io::{IsTerminal, Read as _};
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use syncline_api::client::{self, Client, DatabaseStatus, NodeStatus};
use syncline_base::change::{Clock, SystemClock};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::comparison::counted;
use super::exit::{Exit, Failure, Outcome};
use super::followers;
use super::output::{draw, printable, short, try_print};
use super::status::{HEAD, fetch, held_entries, node_findings, node_notes, notes, read, row};

const EVERY: Duration = Duration::from_secs(1);
/// How many seconds of lag are drawn.
const DRAWN: usize = 30;

/// Shows a node's status until the user quits.
pub(crate) async fn run(client: &Client, only: Option<&str>, as_json: bool) -> Outcome {
    let drawn = std::io::stdout().is_terminal() && !as_json;
    let mut watched = WatchState::default();
    // Fail at once here: an address that never answered is probably wrong.
    watched.see(fetch(client, only).await?)?;
    let _screen = if drawn { Some(Screen::open()?) } else { None };
    let mut leave = keys(drawn);
    let (mut interrupt, mut end) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut ticks = tokio::time::interval(EVERY);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = interrupt.recv() => return Ok(Exit::Yes),
            _ = end.recv() => return Ok(Exit::Yes),
            Some(()) = leave.recv() => return Ok(Exit::Yes),
        }
        match tokio::time::timeout(EVERY * 5, fetch(client, only)).await {
            Ok(Ok(status)) => watched.see(status)?,
            Ok(Err(failure)) if is_permanent(&failure) => return Err(failure.into()),
            Ok(Err(failure)) => watched.away(&failure.to_string()),
            Err(_) => watched.away("no answer within 5 s"),
        }
        let is_open = match (as_json, drawn) {
            (true, _) => try_print(&watched.object())?,
            (_, true) => draw(&watched.screen(size()))?,
            _ => try_print(&watched.lines())?,
        };
        if !is_open {
            return Ok(Exit::Yes);
        }
    }
}

/// Whether retrying is pointless, because the token was revoked or lacks a scope.
fn is_permanent(failure: &client::Failure) -> bool {
    matches!(failure, client::Failure::Refused(refusal) if matches!(refusal.status, 401 | 403))
}

#[derive(Default)]
struct WatchState {
    written: Json,
    status: Option<NodeStatus>,
    /// The cells of the previous refresh.
    before: BTreeMap<String, Vec<String>>,
    cells: BTreeMap<String, Vec<String>>,
    histories: BTreeMap<String, RecentSamples>,
    /// The current outage: its start, its cause, and whether it was reported.
    away: Option<(Instant, String, bool)>,
    /// The length of a finished outage that is not yet reported.
    back: Option<Duration>,
}

#[derive(Default)]
struct RecentSamples {
    last: Option<(Instant, u64)>,
    rate: f64,
    /// A reader's staleness, or the lag of a writer's slowest reader (`None` without readers).
    lag: VecDeque<Option<u64>>,
}

impl RecentSamples {
    fn see(&mut self, now: Instant, database: &DatabaseStatus) {
        let version = database.version().parse().unwrap_or(0);
        if let Some((then, old)) = self.last {
            let seconds = now.duration_since(then).as_secs_f64().max(0.001);
            self.rate = (version as f64 - old as f64).max(0.0) / seconds;
        }
        self.last = Some((now, version));
        self.lag.push_back(match database.role.as_str() {
            "writer" => slowest(database),
            _ => database.stale_ms,
        });
        if self.lag.len() > DRAWN {
            self.lag.pop_front();
        }
    }

    /// The lag of the last seconds, drawn; none if there is nothing to draw.
    fn strip(&self, database: &DatabaseStatus) -> Option<String> {
        let most = self.lag.iter().flatten().max()?;
        let (what, unit) = match database.role_name() {
            "leader" => ("slowest follower", "commits behind"),
            "writer" => ("slowest reader", "commits behind"),
            _ => ("stale", "ms"),
        };
        Some(format!("{}: {what} {} up to {most} {unit}", database.name, bars(&self.lag, *most)))
    }
}

/// How many commits a writer's slowest reader is behind.
fn slowest(database: &DatabaseStatus) -> Option<u64> {
    let version = |position: &str| position.split('.').nth(1)?.parse::<u64>().ok();
    let here = version(&database.position)?;
    let behind = |position: &str| version(position).map(|there| here.saturating_sub(there));
    database.readers.iter().filter_map(|reader| behind(&reader.position)).max()
}

impl WatchState {
    fn see(&mut self, written: Json) -> Result<(), Failure> {
        let status = read(&written)?;
        let now = Instant::now();
        if let Some((since, _, _)) = self.away.take() {
            self.back = Some(since.elapsed());
            // A rate across an outage would be misleading.
            self.histories.values_mut().for_each(|history| history.last = None);
        }
        self.before = std::mem::take(&mut self.cells);
        for database in &status.databases {
            let history = self.histories.entry(database.name.clone()).or_default();
            history.see(now, database);
            let mut cells: Vec<String> = row(database);
            // The rate takes the digest's place, so that the line fits a terminal.
            cells.pop();
            cells.push(format!("{:.1}", history.rate));
            self.cells.insert(database.name.clone(), cells);
        }
        (self.written, self.status) = (written, Some(status));
        Ok(())
    }

    fn away(&mut self, why: &str) {
        let why = printable(why);
        match &mut self.away {
            Some((_, last, _)) => *last = why,
            None => self.away = Some((Instant::now(), why, false)),
        }
    }

    /// A line a database; what happens to the node itself, once.
    fn lines(&mut self) -> String {
        let at = clock();
        if let Some((_, why, said)) = &mut self.away {
            return match std::mem::replace(said, true) {
                true => String::new(),
                false => format!("{at} the node is unreachable: {why}\n"),
            };
        }
        let mut out = String::new();
        if let Some(away) = self.back.take() {
            out += &format!("{at} the node is back after {} s\n", away.as_secs());
        }
        for finding in node_findings(&self.written) {
            out += &format!("{at} {}\n", printable(&finding.what));
        }
        for database in self.status.iter().flat_map(|status| &status.databases) {
            let rate = self.histories.get(&database.name).map_or(0.0, |history| history.rate);
            out += &format!(
                "{at} {}: {}, {}, epoch {}, version {}{}, {rate:.1} commits/s{}\n",
                database.name,
                database.role_name(),
                database.state,
                database.epoch(),
                database.version(),
                shortfalls(database),
                super::mirror::summary(database) + &followers::summary(database),
            );
        }
        out
    }

    /// One object for all of it.
    fn object(&mut self) -> String {
        self.back = None;
        let line = match &self.away {
            Some((since, why, _)) => {
                json!({"type": "away", "at": clock(), "seconds": since.elapsed().as_secs(), "why": why})
            }
            None => {
                let rates: BTreeMap<&String, f64> =
                    self.histories.iter().map(|(name, history)| (name, history.rate)).collect();
                json!({"type": "status", "at": clock(), "node": self.written["node"], "health": self.written["health"],
                       "databases": self.written["databases"], "commits_per_second": rates})
            }
        };
        format!("{line}\n")
    }

    /// The screen, from its first line on.
    fn screen(&self, (width, height): (usize, usize)) -> String {
        let Some(status) = &self.status else { return String::new() };
        let state = match &self.away {
            Some((since, why, _)) => {
                format!("unreachable for {} s: {why}", since.elapsed().as_secs())
            }
            None => format!("at {}", clock()),
        };
        let mut lines =
            vec![plain(&format!("node {}, {state}  (q quits)", status.node)), Vec::new()];
        lines.extend(self.table());
        lines.extend(node_notes(&self.written, status).lines().map(plain));
        for database in &status.databases {
            let history = self.histories.get(&database.name);
            let strip = history.and_then(|history| history.strip(database));
            lines.extend(strip.map(|strip| plain(&strip)));
            lines.extend(notes(database).lines().map(plain));
        }
        let shown: String =
            lines.iter().take(height.max(1)).map(|line| cut(line, width) + "\x1b[K\r\n").collect();
        // The last line end would move everything up.
        format!("\x1b[H{}\x1b[J", shown.trim_end_matches("\r\n"))
    }

    /// The databases, what has changed since the last time in bold.
    fn table(&self) -> Vec<Vec<Span>> {
        let head: Vec<String> = HEAD[..HEAD.len() - 1]
            .iter()
            .copied()
            .chain(["COMMITS/S"])
            .map(str::to_owned)
            .collect();
        let rows: Vec<&Vec<String>> = std::iter::once(&head).chain(self.cells.values()).collect();
        let width = |column: usize| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..head.len()).map(width).collect();
        let span = |name: &String, column: usize, cell: &String| {
            let before = self.before.get(name).and_then(|row| row.get(column));
            let changed = before.is_some_and(|before| before != cell);
            Span { text: format!("{cell:<wide$}  ", wide = widths[column]), bold: changed }
        };
        let line = |name: &String, row: &Vec<String>| {
            row.iter().enumerate().map(|(column, cell)| span(name, column, cell)).collect()
        };
        let first = line(&String::new(), &head);
        std::iter::once(first).chain(self.cells.iter().map(|(name, row)| line(name, row))).collect()
    }
}

/// A piece of a line.
struct Span {
    text: String,
    bold: bool,
}

fn plain(text: &str) -> Vec<Span> {
    vec![Span { text: text.to_owned(), bold: false }]
}

/// A line of at most so many characters.
fn cut(line: &[Span], width: usize) -> String {
    let mut left = width;
    let mut out = String::new();
    for Span { text, bold } in line {
        let part: String = printable(text).chars().take(left).collect();
        left -= part.chars().count();
        match bold {
            true => out += &format!("\x1b[1m{part}\x1b[0m"),
            false => out += &part,
        }
    }
    out
}

/// The last values as bars, the highest of which is `most`.
fn bars(values: &VecDeque<Option<u64>>, most: u64) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let bar = |value: u64| BARS[(value * 7).checked_div(most).unwrap_or(0) as usize];
    values.iter().map(|value| value.map_or(' ', bar)).collect()
}

/// Now, as the log has it.
fn clock() -> String {
    short(SystemClock.now())
}

/// A message for each `q` that is typed.
fn keys(listen: bool) -> mpsc::Receiver<()> {
    let (sender, receiver) = mpsc::channel(1);
    if !listen || !std::io::stdin().is_terminal() {
        // Keep the channel open, since there is no keyboard input.
        std::mem::forget(sender);
        return receiver;
    }
    std::thread::spawn(move || {
        for byte in std::io::stdin().lock().bytes() {
            match byte {
                Ok(b'q' | b'Q' | 4) => drop(sender.try_send(())),
                Ok(_) => {}
                Err(_) => break,
            }
        }
        std::mem::forget(sender);
    });
    receiver
}

/// The terminal's columns and lines.
fn size() -> (usize, usize) {
    // SAFETY: all zeros is a value of this struct of integers.
    let mut size: libc::winsize = unsafe { std::mem::zeroed() };
    // SAFETY: the call fills the struct it is given, or fails and leaves it.
    let known = unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::TIOCGWINSZ, &mut size) } == 0;
    match known && size.ws_col > 0 && size.ws_row > 0 {
        true => (size.ws_col.into(), size.ws_row.into()),
        false => (80, 24),
    }
}

/// The terminal's alternate screen, without cursor or echo. Dropping it restores the terminal.
struct Screen(Option<libc::termios>);

impl Screen {
    fn open() -> Result<Screen, Failure> {
        // SAFETY: all zeros is a value of this struct of integers.
        let mut was: libc::termios = unsafe { std::mem::zeroed() };
        // SAFETY: fills the struct it is given; fails where standard input is no terminal.
        let known = unsafe { libc::tcgetattr(libc::STDIN_FILENO, &mut was) } == 0;
        if known {
            let mut quiet = was;
            quiet.c_lflag &= !(libc::ICANON | libc::ECHO);
            // SAFETY: the struct came from the terminal and is still valid.
            unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, &quiet) };
        }
        draw("\x1b[?1049h\x1b[?25l")?;
        Ok(Screen(known.then_some(was)))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        drop(draw("\x1b[?25h\x1b[?1049l"));
        if let Some(was) = &self.0 {
            // SAFETY: the struct is what the terminal had.
            unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, was) };
        }
    }
}

/// What a copy lacks or holds back, as further items of its line.
fn shortfalls(database: &DatabaseStatus) -> String {
    let mut out = String::new();
    if database.behind() > 0 {
        out += &format!(", {} behind", counted(database.behind() as usize, "commit"));
    }
    match database.stale_ms {
        None => out += ", no copy",
        Some(0) => {}
        Some(ms) => out += &format!(", up to {ms} ms old"),
    }
    if database.held > 0 {
        out += &format!(", {}", held_entries(database.held));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(version: u64, stale: u64) -> Json {
        json!({"node": "a", "databases": [{
            "name": "main", "role": "reader", "state": "ok", "note": "",
            "position": format!("3.{version}.{}", "0".repeat(32)), "digest": "ab".repeat(16),
            "verified": "40", "source_version": version.to_string(), "stale_ms": stale, "held": 0, "readers": [],
        }]})
    }

    #[test]
    fn changed_cells_are_bold_and_lag_is_drawn() {
        let mut watched = WatchState::default();
        watched.see(status(40, 0)).unwrap();
        watched.see(status(42, 70)).unwrap();
        let screen = watched.screen((200, 24));
        assert!(screen.contains("\x1b[1m42"), "{screen:?}");
        assert!(!screen.contains("\x1b[1mmain"), "{screen:?}");
        assert!(screen.contains("▁█ up to 70 ms"), "{screen:?}");
        let small = watched.screen((20, 3));
        let lines: Vec<&str> = small.split("\r\n").collect();
        assert_eq!(lines.len(), 3);
        assert!(
            lines.iter().all(|line| line.replace("\x1b[1m", "").chars().count() < 40),
            "{small:?}"
        );
    }

    /// Its own rows are never old; what one wants to see is whether its readers keep up.
    #[test]
    fn a_writer_shows_its_slowest_reader() {
        let at = |version: u64, readers: &[u64]| {
            let mut status = status(version, 0);
            let reader = |n: &u64| json!({"node": format!("r{n}"), "position": format!("3.{n}.0")});
            status["databases"][0]["role"] = "writer".into();
            status["databases"][0]["readers"] = readers.iter().map(reader).collect();
            status
        };
        let mut watched = WatchState::default();
        watched.see(at(40, &[])).unwrap();
        assert!(!watched.screen((200, 24)).contains("up to"), "{:?}", watched.screen((200, 24)));
        watched.see(at(41, &[41, 41])).unwrap();
        watched.see(at(50, &[43, 50])).unwrap();
        let screen = watched.screen((200, 24));
        assert!(screen.contains("slowest reader  ▁█ up to 7 commits behind"), "{screen:?}");
    }

    #[test]
    fn a_node_that_goes_and_comes_is_said_once_each() {
        let mut watched = WatchState::default();
        watched.see(status(40, 0)).unwrap();
        watched.away("gone\x1b[2J");
        assert!(watched.lines().contains("the node is unreachable: gone\\u{1b}[2J"));
        watched.away("gone");
        assert_eq!(watched.lines(), "");
        let away: Json = serde_json::from_str(&watched.object()).unwrap();
        assert_eq!(away["type"], "away");
        let at = away["at"].as_str().unwrap();
        assert!(at.len() == 20 && at.as_bytes()[10] == b'T', "{at}");
        watched.see(status(400, 0)).unwrap();
        let lines = watched.lines();
        assert!(lines.contains("is back after 0 s") && lines.contains("0.0 commits/s"), "{lines}");
        assert!(!watched.lines().contains("back"));
    }

    #[test]
    fn a_line_has_no_counts_of_nothing() {
        let mut watched = WatchState::default();
        watched.see(status(40, 0)).unwrap();
        assert!(watched.lines().ends_with("version 40, 0.0 commits/s\n"), "{}", watched.lines());
        watched.see(status(40, 70)).unwrap();
        assert!(watched.lines().contains("version 40, up to 70 ms old,"), "{}", watched.lines());
    }
}
