//! For each preset, a leader whose queue is down, whose backup fails, which has held entries, and which has just
//! acknowledged a write from memory. Each scene also checks that this write survives.

use std::collections::BTreeMap;
use std::fs;

use rusqlite::Connection;
use serde_json::json;

use super::{give_held, operate};
use crate::support::brokers::TestBroker;
use crate::support::client::run_on;
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::process::{Node, execute};
use crate::support::tenants::{folders_of, has_rows_of};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{PATIENCE, retry, wait_until};

/// The exit code and the text of each operation.
pub type Outcomes = BTreeMap<&'static str, (i32, String)>;

const FROM_MEMORY: &str = "syncline-acknowledge: memory";

pub fn play(preset: &str) -> Outcomes {
    match preset {
        "readers" | "leader" | "relay" | "writers" | "mirror" => Pair::start(preset).play(),
        "quorum" => in_a_cluster(),
        _ => panic!("the preset {preset} needs a scene"),
    }
}

/// The exit code, and the errors about what was left.
fn stop(node: &mut Node) -> (i32, String) {
    let before = node.logged().len();
    node.signal(libc::SIGTERM);
    let exit = node.wait_ended();
    let logged = node.logged();
    let errors = logged[before..].lines().filter(|line| line.contains("_INCOMPLETE)"));
    (exit, errors.collect::<Vec<_>>().join("\n"))
}

/// A leader and its successor, outside a cluster.
struct Pair {
    leader: Peer,
    successor: Peer,
    /// The program whose file is mirrored.
    application: Option<Connection>,
    has_backing_file: bool,
    _site: Site,
}

impl Pair {
    fn start(preset: &str) -> Pair {
        let site = Site::new();
        let mut broker = TestBroker::start("node").unwrap();
        let (blocked, source) = (site.path("backup"), site.path("app.db"));
        let mut common = format!("queue = '{}'\nflush_every = '1h'\n", broker.url);
        let mut own = format!("preset = '{preset}'\n");
        let application = (preset == "mirror").then(|| Connection::open(&source).unwrap());
        if let Some(application) = &application {
            application.execute_batch(&format!("PRAGMA journal_mode = WAL; {TABLE}")).unwrap();
            common += &format!("mirror.source = {source:?}\n");
        }
        let has_backing_file = preset == "readers";
        if has_backing_file {
            own += "lease = '1h'\n";
        } else {
            common += "acknowledge = 'disk'\n";
        }

        let mut leader = site.node("a", &(own + &common));
        leader.reconfigure("busy_timeout = '30s'", "busy_timeout = '2s'\ndrain = '1s'");
        give_held(leader.folder(), "main");
        // Only a node that has its database starts beside a location that fails.
        leader.restart();
        if application.is_none() {
            retry(TABLE, || execute(leader.listen, TABLE, &[]));
        }
        leader.stop();
        fs::write(&blocked, "no folder").unwrap();
        leader.configure(&format!("backup = {{ to = {blocked:?} }}"));
        leader.restart();
        let follows = if has_backing_file { "leader" } else { preset };
        let role = format!("preset = '{follows}'\nrole = 'follower'\n");
        let successor = site.follower("b", &leader, &(role + &common));
        equal(&[&leader, &successor]);
        broker.kill();
        Pair { leader, successor, application, has_backing_file, _site: site }
    }

    fn write(&self, id: i64) {
        match &self.application {
            Some(file) => file.execute_batch(&format!("INSERT INTO t VALUES ({id}, 0)")).unwrap(),
            None => assert_eq!(self.leader.write(id, FROM_MEMORY).code, ""),
        }
    }

    fn play(mut self) -> Outcomes {
        if self.has_backing_file {
            return self.play_with_backing_file();
        }
        self.write(1);
        let stopped = stop(&mut self.leader);
        self.leader.restart();
        self.write(2);
        let promoted = operate(&self.successor, "promote URL");
        assert_eq!(self.successor.ids(), [1, 2], "{promoted:?}");
        Outcomes::from([("stop", stopped), ("promote", promoted)])
    }

    /// Another program has the write lock of the file, beside which the writer works in memory.
    fn play_with_backing_file(mut self) -> Outcomes {
        self.successor.kill();
        self.leader.configure("working_copy = 'memory'");
        self.leader.restart();
        let held = self.leader.status()["held"].as_u64().unwrap();
        let other = Connection::open(self.leader.folder().join("main.db")).unwrap();
        other.busy_timeout(PATIENCE).unwrap();
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        self.write(1);
        let stopped = stop(&mut self.leader);
        drop(other);

        self.leader.reconfigure("working_copy = 'memory'", "");
        self.leader.restart();
        assert_eq!(self.leader.status()["held"], held + 1, "the write is held");
        self.successor.restart();
        self.leader.wait_counted(1);
        self.write(2);
        let promoted = operate(&self.successor, "promote URL");
        assert_eq!(self.successor.ids(), [2], "{promoted:?}");
        Outcomes::from([("stop", stopped), ("promote", promoted)])
    }
}

/// n0 has the only copies of two placed databases. n2 leads `main`, and hands it to n1.
fn in_a_cluster() -> Outcomes {
    let mut broker = TestBroker::start("node").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let blocked = crate::support::unwritable_location(folder.path());
    let settings = format!(
        "{QUORUM}queue = '{}'\nacknowledge = 'disk'\nflush_every = '1h'\n[backup]\nto = {blocked:?}\n\
         [template]\nkeep_dropped = '1s'\n[limits]\ndrain = '1s'\n",
        broker.url
    );
    let mut voters = Voters::steady(&[&*settings; 3]);
    voters.all().for_each(|i| voters.start(i));
    for name in ["dropped", "moved"] {
        voters.create(0, name, &[0]);
        give_held(&folders_of(&voters.group.nodes[0], name)[0], name);
    }
    voters.operate(2, "promote URL/main");
    voters.write_to(2, "main", "CREATE TABLE t (n INTEGER)");
    (1..3).for_each(|i| give_held(voters.group.nodes[i].folder(), "main"));
    broker.kill();
    let write = |voters: &Voters, i: usize, name: &str, n: u64| {
        let sql = format!("INSERT INTO t VALUES ({n})");
        run_on(voters.group.nodes[i].listen, name, &sql, &[FROM_MEMORY]).unwrap();
    };
    for (i, name) in [(0, "dropped"), (0, "moved"), (2, "main")] {
        write(&voters, i, name, 1);
    }

    let commands = [
        ("database drop", "database drop URL dropped --yes"),
        ("database move", "database move URL moved --to n1"),
        ("cluster drain", "cluster drain URL n0"),
        ("cluster remove", "cluster remove URL n2"),
    ];
    let mut outcomes: Outcomes = std::thread::scope(|scope| {
        let voters = &voters;
        let running = commands.map(|(name, line)| scope.spawn(move || (name, voters.cli(1, line))));
        running.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    for name in ["dropped", "moved", "main"] {
        assert_eq!(voters.rows_of(2, name), [1], "{outcomes:?}");
    }
    outcomes.extend(after_a_forced_drop(&voters));

    write(&voters, 2, "main", 2);
    outcomes.insert("promote", (0, voters.operate(1, "promote URL/main")));
    assert_eq!(voters.rows_of(1, "main"), [1, 2]);
    // With a successor, it would hand over again.
    [0, 2].into_iter().for_each(|i| voters.kill(i));
    write(&voters, 1, "main", 3);
    outcomes.insert("stop", stop(&mut voters.group.nodes[1]));
    voters.all().for_each(|i| voters.start(i));
    assert_eq!(voters.rows_of(1, "main"), [1, 2, 3]);
    outcomes
}

fn after_a_forced_drop(voters: &Voters) -> Outcomes {
    voters.manage(0, "DELETE", "dropped", json!({"accept_loss": true})).unwrap();
    let purged = voters.cli(1, "database purge URL dropped --yes");
    let finding = retry("the expiry is reported", || {
        let status = voters.wait_problem(1, "kept past its time");
        let mut problems = status.problems.into_iter().map(|problem| problem.what);
        // The first report may be from while the copy was closing.
        problems.find(|it| it.contains("past its time") && it.contains("held")).ok_or(String::new())
    });
    let node = &voters.group.nodes[0];
    assert!(has_rows_of(node, "dropped"), "{purged:?}");

    let accepted = voters.operate(1, "database purge URL dropped --yes --accept-loss");
    assert!(accepted.contains("warning: acknowledged writes may be lost"), "{accepted}");
    wait_until("its files are gone", || !has_rows_of(node, "dropped"));
    Outcomes::from([("database purge", purged), ("expiry", (1, finding))])
}
