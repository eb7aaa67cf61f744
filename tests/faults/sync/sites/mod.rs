//! Many sites sync into one central database through a gateway, each with its own token.
//!
//! Every site has a line of 256 kbit/s with a round trip of 300 ms, which breaks every three to six seconds from the
//! start of the test to its end.
//!
//! 1. All sites start at once with `--create`. The centre then adds columns and a constraint of its own.
//! 2. The applications write and delete at random, half of them in SQLite's default journal mode. At random steps, each
//!    site takes a backup, restores it, and has its `sync` killed. Half of the sites migrate their schema, a third write
//!    a row that the centre refuses, and one writes a row of 50 MB. The gateway is killed too, and the centre's triggers
//!    fail for five seconds.
//! 3. The writes stop. Each site's rows must become equal to its application's, except for the row listed as held.
//! 4. One site is reinstalled. Its central rows must stay until the centre approves.
//!
//! No site gets a command after its start, other than the same one after a kill. An operator at the centre approves what
//! the delete guard asks, and acknowledges the renamed table.
//!
//! [`isolation`] checks the states in between. The databases' own clients read all rows that are compared.

mod application;
mod centre;
mod isolation;
mod processes;
mod rows;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::support::thin_line::{BYTES_A_SECOND, Noticed};
use crate::support::{PATIENCE, Random, is_long, scenario_size, sized, wait_until};
use application::{Application, REFUSED_ORDER, create_probe};
use centre::{Centre, md5};
use processes::{Gateway, Site, create_site_token};
use rows::{Row, select_migrated, select_notes, select_tickets};

const STEP: Duration = Duration::from_secs(1);
/// Each site has each of its faults once in this many steps.
const STEPS_PER_CYCLE: usize = 36;
/// It has a rollback journal, and does not upgrade.
const REINSTALLED_SITE: usize = 2;
/// These bytes take at least three connections to cross the line.
const FEWEST_RANDOM_BYTES: usize = 450_000;

#[test]
#[ignore = "it waits for slow lines: ./test --ci"]
fn many_sites_on_bad_lines_end_equal_in_postgres() {
    if let Some(centre) = Centre::postgres() {
        run(centre, Size::of_tier(20));
    }
}

/// This many processes keep two cores busy, so twenty cycles would take hours.
#[test]
#[ignore = "its size is the point: ./test --long"]
fn two_hundred_sites_on_bad_lines_end_equal_in_postgres() {
    if !is_long() {
        return eprintln!("skipped: 200 sites: ./test --long");
    }
    if let Some(centre) = Centre::postgres() {
        run(centre, Size { sites: 200, cycles: 1, random_bytes: FEWEST_RANDOM_BYTES });
    }
}

#[test]
#[ignore = "it waits for slow lines: ./test --ci"]
fn many_sites_on_bad_lines_end_equal_in_mariadb() {
    if let Some(centre) = Centre::mariadb() {
        run(centre, Size::of_tier(scenario_size(4, 4, 20)));
    }
}

#[test]
#[ignore = "it waits for slow lines: ./test --ci"]
fn many_sites_on_bad_lines_end_equal_in_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    run(Centre::sqlite(&folder.path().join("centre.db")), Size::of_tier(scenario_size(4, 4, 20)));
}

struct Size {
    sites: usize,
    cycles: usize,
    /// How much of the large row cannot be compressed.
    random_bytes: usize,
}

impl Size {
    fn of_tier(sites: usize) -> Size {
        let random_bytes = sized(FEWEST_RANDOM_BYTES, 2_000_000, 50_000_000);
        Size { sites, cycles: sized(1, 3, 20), random_bytes }
    }
}

fn run(centre: Centre, Size { sites, cycles, random_bytes }: Size) {
    let mut world = World::start(centre, sites);
    world.wait_for("the tables", PATIENCE, World::missing_tables);
    world.centre.customize();
    for site in &mut world.sites {
        site.application.write_first_rows();
    }
    world.wait_for("the first rows", PATIENCE, World::differences);
    for site in &world.sites {
        isolation::check_received(site);
    }
    world.centre.review_rows();
    let reviewed = world.centre.reviewed_rows();

    let file = large_file(random_bytes, &mut world.random);
    world.sites[0].application.write_file(&file);
    for cycle in 0..cycles {
        world.run_cycle(cycle == 0);
    }

    let transfer = Duration::from_secs(random_bytes as u64) / BYTES_A_SECOND;
    // The large row competes with the other sites' rows, so their arrival counts as progress.
    world.wait_for("the large row", PATIENCE + 2 * transfer, World::missing_until_file_arrives);
    world.wait_for("equal rows", PATIENCE, World::differences);
    world.wait_for("the list of held rows", PATIENCE, World::wrongly_listed);
    let files = world.centre.sql("SELECT concat_ws(' ', site, id, md5(body)) FROM files");
    assert_eq!(files, format!("{} 1 {}\n", world.sites[0].name, md5(&file)));
    assert_eq!(world.differences(), [""; 0]);
    world.reinstall(REINSTALLED_SITE);
    world.wait_for("the reinstalled site", PATIENCE, World::differences);
    world.wait_for("the list of problems", PATIENCE, World::needlessly_listed);
    world.check_history(&reviewed);
}

fn large_file(random_bytes: usize, random: &mut Random) -> Vec<u8> {
    let mut file = vec![0; 50_000_000];
    for chunk in file[..random_bytes].as_chunks_mut().0 {
        *chunk = random.number().to_le_bytes();
    }
    file
}

#[derive(Debug, Clone, Copy)]
enum Event {
    BackUp,
    RestoreInPlace,
    RestoreAsNewFile,
    KillSync,
    Upgrade,
    WriteRefusedOrder,
}

/// The events of one site in one cycle, with their steps. The site's number decides, so that every kind occurs.
fn schedule(number: usize, is_first_cycle: bool, random: &mut Random) -> Vec<(usize, Event)> {
    let third = STEPS_PER_CYCLE / 3;
    let restore = if number % 4 < 2 { Event::RestoreInPlace } else { Event::RestoreAsNewFile };
    let restore_step = 2 * third + random.below(third);
    let mut events = vec![
        (random.below(third), Event::BackUp),
        (restore_step, restore),
        (random.below(STEPS_PER_CYCLE), Event::KillSync),
    ];
    if is_first_cycle && number % 2 == 1 {
        events.push((random.below(2 * third), Event::Upgrade));
    }
    if is_first_cycle && number % 3 == 2 {
        // The restore removes the first one, so the row must be held a second time.
        events.push((third, Event::WriteRefusedOrder));
        events.push((restore_step, Event::WriteRefusedOrder));
    }
    events
}

/// Breaks a site's line every three to six seconds, until the returned sender is dropped.
fn keep_breaking(site: &Site, seed: u64) -> mpsc::Sender<()> {
    let (sender, receiver) = mpsc::channel();
    let line = site.line.clone();
    let mut random = Random::new(seed);
    thread::spawn(move || {
        loop {
            let lifetime = Duration::from_millis(3000 + random.below(3000));
            if receiver.recv_timeout(lifetime) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            line.break_connections(random.pick(&[Noticed::ByBothEnds, Noticed::ByClientOnly]));
        }
    });
    sender
}

fn is_refused(row: &Row) -> bool {
    row.table == "orders" && row.id == REFUSED_ORDER
}

/// Describes each row that one side has more often than the other.
fn surplus(central: Vec<Row>, written: Vec<Row>) -> Vec<String> {
    let mut counts = BTreeMap::<Row, i64>::new();
    for (rows, sign) in [(central, 1), (written, -1)] {
        for row in rows {
            *counts.entry(row).or_default() += sign;
        }
    }
    counts.retain(|_, count| *count != 0);
    counts.iter().map(|(row, count)| format!("{count:+} at the centre: {row:?}")).collect()
}

#[test]
fn the_check_sees_a_row_too_many_or_too_few() {
    let visits = |count| Row::parse_all(&"branch-1 visits 1 mark\n".repeat(count));
    assert_eq!(surplus(visits(2), visits(2)), [""; 0]);
    assert!(surplus(visits(3), visits(2))[0].starts_with("+1 at the centre"));
    assert!(surplus(visits(1), visits(2))[0].starts_with("-1 at the centre"));
}

struct World {
    sites: Vec<Site>,
    gateway: Gateway,
    centre: Centre,
    random: Random,
    /// The centre's rows when they were last read.
    sample: Vec<Row>,
    probe: PathBuf,
    /// How many of their own values the sites have read with `diff`.
    probed_values: usize,
    _breakers: Vec<mpsc::Sender<()>>,
    _folder: tempfile::TempDir,
}

impl World {
    fn start(centre: Centre, count: usize) -> World {
        let mut random = Random::fresh();
        let folder = tempfile::tempdir().unwrap();
        let probe = folder.path().join("probe.db");
        create_probe(&probe);
        let names = (0..count).map(|number| format!("{}{number}", isolation::NAME_PREFIX));
        let tokens: Vec<_> =
            names.clone().map(|name| create_site_token(folder.path(), &name)).collect();
        let gateway = Gateway::start(folder.path(), &centre.url);
        let sites: Vec<_> = names
            .zip(tokens)
            .zip(["WAL", "DELETE", "DELETE", "WAL"].into_iter().cycle())
            .map(|((name, token), mode)| {
                Site::start(folder.path(), name, token, &gateway, mode, random.number())
            })
            .collect();
        let breakers = sites.iter().map(|site| keep_breaking(site, random.number())).collect();
        World {
            sites,
            gateway,
            centre,
            random,
            sample: Vec::new(),
            probe,
            probed_values: 0,
            _breakers: breakers,
            _folder: folder,
        }
    }

    fn run_cycle(&mut self, is_first: bool) {
        let schedules: Vec<_> = (0..self.sites.len())
            .map(|number| schedule(number, is_first, &mut self.random))
            .collect();
        let gateway_kills = [4 + self.random.below(8), 16 + self.random.below(12)];
        let central_fault = self.random.below(STEPS_PER_CYCLE - 5);
        for step in 0..STEPS_PER_CYCLE {
            let began = Instant::now();
            if step == central_fault || step == central_fault + 5 {
                self.centre.break_triggers(step == central_fault);
            }
            for (site, events) in self.sites.iter_mut().zip(&schedules) {
                site.application.write_at_random();
                for (_, event) in events.iter().filter(|(due, _)| *due == step) {
                    apply(site, *event);
                }
            }
            if gateway_kills.contains(&step) {
                self.gateway.service.kill_and_restart(|| ());
                self.gateway.wait_until_listening();
            }
            self.take_sample();
            if step % 3 == 0 {
                let site = &self.sites[self.random.below(self.sites.len())];
                self.probed_values += isolation::check_text(
                    &site.name,
                    &site.diff(&self.probe, self.gateway.address.port()),
                );
            }
            thread::sleep(STEP.saturating_sub(began.elapsed()));
        }
    }

    /// The guard must keep the site's central rows, including those that the new database would overwrite.
    fn reinstall(&mut self, number: usize) {
        let mut before = self.sites[number].application.rows.clone();
        before.retain(|row| !is_refused(row));
        self.sites[number].application.reinstall();
        let site = format!("site={}", self.sites[number].name);
        wait_until("the reinstalled site asks", || self.waiting_sites().contains(&site));
        let after = self.centre.rows();
        assert_eq!(
            Vec::from_iter(before.iter().filter(|row| !after.contains(row))),
            Vec::<&Row>::new()
        );
    }

    /// The sites whose delete guard waits for the centre.
    fn waiting_sites(&self) -> Vec<String> {
        let listed = self.gateway.sites(&[]).into_iter();
        let waiting =
            listed.filter(|entry| entry["waiting"].as_array().is_some_and(|it| !it.is_empty()));
        waiting.map(|entry| format!("site={}", entry["site"].as_str().unwrap())).collect()
    }

    /// The problems that `syncline sites` shows although all rows are equal or rightly held.
    fn needlessly_listed(&mut self) -> Vec<String> {
        self.gateway.sites(&["--acknowledge", "notes"]);
        let mut listed = self.gateway.sites(&[]);
        listed.retain(|entry| {
            entry["problems"].as_array().is_some_and(|all| all.iter().any(|it| it != "held"))
        });
        listed.iter().map(ToString::to_string).collect()
    }

    fn applications(&self) -> Vec<&Application> {
        self.sites.iter().map(|site| &site.application).collect()
    }

    fn take_sample(&mut self) {
        let sample = self.centre.rows();
        isolation::check_samples(&self.applications(), &self.sample, &sample);
        self.sample = sample;
    }

    /// Waits until nothing is `missing`. Only a lack of progress fails the wait, so a busy machine just takes longer.
    fn wait_for(&mut self, what: &str, patience: Duration, missing: fn(&mut World) -> Vec<String>) {
        let began = Instant::now();
        let mut fewest = usize::MAX;
        let mut progressed = began;
        loop {
            self.gateway.service.assert_running();
            for site in &mut self.sites {
                site.sync.assert_running();
            }
            for site in self.waiting_sites() {
                self.gateway.sites(&["--site", &site, "--approve"]);
            }
            let missing = missing(self);
            if missing.is_empty() {
                return eprintln!("waited {:.0?} for {what}", began.elapsed());
            }
            if missing.len() < fewest {
                fewest = missing.len();
                progressed = Instant::now();
            }
            let first = &missing[..missing.len().min(20)];
            assert!(progressed.elapsed() < 2 * patience, "timed out: {what}: {first:#?}");
            thread::sleep(STEP);
        }
    }

    fn missing_tables(&mut self) -> Vec<String> {
        let tables = ["customers", "orders", "visits", "files", "notes", "tickets"].into_iter();
        tables.filter(|table| !self.centre.has_column(table, "site")).map(String::from).collect()
    }

    fn missing_until_file_arrives(&mut self) -> Vec<String> {
        if self.centre.sql("SELECT site FROM files").is_empty() {
            [vec!["files 1".into()], self.differences()].concat()
        } else {
            Vec::new()
        }
    }

    /// The rows that the centre has more or less often than the applications.
    fn differences(&mut self) -> Vec<String> {
        self.take_sample();
        let mut central = self.sample.clone();
        central.extend(Row::parse_all(&self.centre.sql(&select_tickets("site"))));
        let is_migrated = [("refunds", "site"), ("memos", "site"), ("orders", "discount")];
        if is_migrated.iter().all(|(table, column)| self.centre.has_column(table, column)) {
            central.extend(Row::parse_all(&self.centre.sql(&select_migrated("site"))));
        }
        // The rows of the renamed table stay at the centre.
        let has_notes = |row: &Row| {
            self.sites.iter().any(|it| it.name == row.site && !it.application.is_upgraded())
        };
        central.extend(
            Row::parse_all(&self.centre.sql(&select_notes("site"))).into_iter().filter(has_notes),
        );
        let applications = self.applications().into_iter();
        let written = applications.flat_map(|it| [it.rows.clone(), it.migrated_rows()].concat());
        surplus(central, written.filter(|row| !is_refused(row)).collect())
    }

    /// The sites for which `syncline sites` does not count exactly the refused rows.
    fn wrongly_listed(&mut self) -> Vec<String> {
        let listed = self.gateway.sites(&[]);
        let mut wrong = Vec::new();
        for site in &self.sites {
            let refused = site.application.rows.iter().filter(|row| is_refused(row)).count();
            let entry = listed.iter().find(|entry| entry["site"] == site.name);
            if entry.is_none_or(|entry| entry["held"] != refused) {
                wrong.push(format!("{} has {refused} refused rows: {entry:?}", site.name));
            }
        }
        wrong
    }

    fn check_history(&self, reviewed: &[Row]) {
        if self.centre.runs_triggers() {
            isolation::check_audit(&self.applications(), &self.centre);
        }
        isolation::check_own_columns(&self.applications(), &self.centre, reviewed);
        // A sync mostly receives hashes, while `diff` certainly receives rows.
        let site = &self.sites[0];
        isolation::check_text(&site.name, &site.diff(&self.probe, site.line.port));
        let recognized: usize = self.sites.iter().map(isolation::check_received).sum();
        // A check that sees none of a site's own data would not see another site's either.
        assert!(recognized > 0, "no compressed frame was understood");
        assert!(self.probed_values > 0, "diff printed no values");
    }
}

fn apply(site: &mut Site, event: Event) {
    let application = &mut site.application;
    match event {
        Event::BackUp => application.back_up(),
        Event::RestoreInPlace => application.restore_in_place(),
        Event::RestoreAsNewFile => site.sync.kill_and_restart(|| application.restore_as_new_file()),
        Event::KillSync => site.sync.kill_and_restart(|| ()),
        Event::Upgrade => application.upgrade(),
        Event::WriteRefusedOrder => application.write_refused_order(),
    }
}
