//! The nodes of a cluster, and what an operator does with them.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_engine::ClusterStatus;

use super::group::Group;
use super::links::Link;
use super::process::{Node, request};
use super::program::PROGRAM;
use super::sickness::Sickness;
use super::{SHIM, retry};

pub const QUORUM: &str = "[databases.main]\npreset = \"quorum\"\n";

/// For a test in which no node fails. A busy machine does not miss this lease, so no leader changes by itself.
pub const STEADY_LEASE: &str = "lease = '5s'\n";

/// Whether the cluster has nothing left to do, and nothing for an operator either.
pub fn has_recovered(status: &ClusterStatus) -> bool {
    status.problems.is_empty()
}

/// Node `i` is called `n{i}`.
pub struct Voters {
    pub group: Group,
    /// By who dials whom. Without them, the nodes reach each other directly.
    pub links: BTreeMap<(usize, usize), Arc<Link>>,
    /// For the nodes that start from now on.
    pub environment: Vec<(&'static str, String)>,
}

impl Voters {
    /// One node for each text, which is the rest of its configuration. None runs yet.
    pub fn configured(databases: &[&str]) -> Voters {
        Voters::around(Group { nodes: Vec::new(), dir: tempfile::tempdir().unwrap() }, databases)
    }

    /// Like [`Voters::configured`], with [`STEADY_LEASE`].
    pub fn steady(databases: &[&str]) -> Voters {
        let texts: Vec<_> = databases.iter().map(|rest| format!("{STEADY_LEASE}{rest}")).collect();
        Voters::configured(&texts.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Like [`Voters::configured`], with the group's nodes as the first ones.
    pub fn around(mut group: Group, databases: &[&str]) -> Voters {
        group.nodes.iter_mut().for_each(Node::kill);
        for i in group.nodes.len()..databases.len() {
            group.nodes.push(Node::new(group.dir.path(), &format!("n{i}"), ""));
        }
        let members: Vec<_> = group
            .nodes
            .iter()
            .enumerate()
            .map(|(i, node)| format!("n{i} = \"http://{}\"", node.listen))
            .collect();
        let voters = Voters { group, links: BTreeMap::new(), environment: Vec::new() };
        for (i, databases) in databases.iter().enumerate() {
            // Most tests wait for a failover, which takes a few leases.
            let lease = if databases.starts_with("lease") { "" } else { "lease = \"2s\"\n" };
            voters.configure(
                i,
                &format!("[cluster]\nmembers = {{ {} }}\n{lease}{databases}", members.join(", ")),
            );
        }
        voters
    }

    pub fn configure(&self, i: usize, rest: &str) {
        let (Node { listen, admin, .. }, folder) =
            (&self.group.nodes[i], self.group.nodes[i].folder());
        let node = format!(
            "[node]\nname = \"n{i}\"\ndata_dir = {folder:?}\nlisten = \"{listen}\"\nadmin_listen = \"{admin}\"\n"
        );
        fs::write(folder.join("syncline.toml"), node + rest).unwrap();
    }

    /// Lets links be cut, and power be lost.
    pub fn with_faults(mut self) -> Voters {
        for (from, to) in
            self.all().flat_map(|from| self.all().map(move |to| (from, to))).collect::<Vec<_>>()
        {
            self.links.insert((from, to), Link::to(self.group.nodes[to].listen));
        }
        self.environment = vec![
            ("LD_PRELOAD", SHIM.clone()),
            ("SHIM_UNSYNCED", "1".into()),
            ("SHIM_DELAY_US", "3000".into()),
        ];
        self
    }

    pub fn started(mut self) -> Voters {
        self.all().rev().for_each(|i| self.start(i));
        self.healthy();
        self
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.group.nodes.len()
    }

    pub fn start(&mut self, i: usize) {
        let links = self.links.iter().filter(|((from, _), _)| *from == i);
        let ports: Vec<_> = links
            .map(|((_, to), link)| {
                (format!("SHIM_PORT_{}", self.group.nodes[*to].listen.port()), link.port)
            })
            .collect();
        let environment: Vec<_> = ports
            .iter()
            .map(|(name, port)| (name.as_str(), port.to_string()))
            .chain(Sickness::environment(&self.group.nodes[i]))
            .chain(self.environment.clone())
            .collect();
        self.group.nodes[i].start_with(&environment);
        self.wait(i, "it starts", |_| true);
    }

    pub fn kill(&mut self, i: usize) {
        self.group.nodes[i].kill();
    }

    /// Kills the node, and takes its data files away. Returns them by name.
    pub fn take_files(&mut self, i: usize) -> Vec<(std::path::PathBuf, Vec<u8>)> {
        let files = self.copy_files(i);
        files.iter().for_each(|(path, _)| fs::remove_file(path).unwrap());
        files
    }

    /// Kills the node, and reads its data files.
    pub fn copy_files(&mut self, i: usize) -> Vec<(std::path::PathBuf, Vec<u8>)> {
        self.kill(i);
        let paths =
            fs::read_dir(self.group.nodes[i].folder()).unwrap().map(|entry| entry.unwrap().path());
        paths
            .filter(|path| !path.ends_with("log") && !path.ends_with("syncline.toml"))
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    pub fn reset_command(&self, i: usize, options: &str) -> String {
        let config = self.group.nodes[i].folder().join("syncline.toml");
        format!("cluster reset -c {}{options}", config.display())
    }

    /// Kills the node, and runs `cluster reset`. Returns what that printed.
    #[track_caller]
    pub fn reset(&mut self, i: usize, options: &str) -> String {
        self.kill(i);
        let (exit, printed) = self.cli(i, &self.reset_command(i, options));
        assert_eq!(exit, 0, "{printed}");
        printed
    }

    pub fn set_thin(&self, is_thin: bool) {
        for link in self.links.values() {
            link.is_thin.store(is_thin, Ordering::SeqCst);
        }
    }

    /// Cuts exactly the links for which `is_cut(from, to)`.
    pub fn cut(&self, is_cut: impl Fn(usize, usize) -> bool) {
        self.links.iter().for_each(|((from, to), link)| {
            link.is_cut.store(from != to && is_cut(*from, *to), Ordering::SeqCst)
        });
    }

    #[track_caller]
    pub fn wait(
        &self,
        i: usize,
        what: &str,
        holds: impl Fn(&ClusterStatus) -> bool,
    ) -> ClusterStatus {
        retry(&format!("n{i}: {what}"), || {
            match request(self.group.nodes[i].admin, "GET", "/v1/cluster", "")? {
                (200, body) => {
                    Some(serde_json::from_str(&body).unwrap()).filter(&holds).ok_or(body)
                }
                (_, refusal) => Err(refusal),
            }
        })
    }

    #[track_caller]
    pub fn wait_problem(&self, i: usize, part: &str) -> ClusterStatus {
        self.wait(i, part, |status| {
            status.problems.iter().any(|problem| problem.what.contains(part))
        })
    }

    /// Waits until the cluster [`has_recovered`], as every node sees it. Returns the leader of the first database.
    #[track_caller]
    pub fn healthy(&self) -> usize {
        let is_well = |status: &ClusterStatus| {
            has_recovered(status)
                && !status.databases.is_empty()
                && status.databases.iter().all(|it| it.candidate.is_none())
        };
        let mut leader = 0;
        for i in self.all() {
            leader = self.wait(i, "all is well", is_well).databases[0].leader.as_ref().unwrap()
                [1..]
                .parse()
                .unwrap();
        }
        leader
    }

    /// Runs the program with `URL` standing for the admin address of node `i`. Returns its exit code and all it printed.
    pub fn cli(&self, i: usize, arguments: &str) -> (i32, String) {
        let arguments = arguments.replace("URL", &format!("http://{}", self.group.nodes[i].admin));
        let output = Command::new(PROGRAM).args(arguments.split(' ')).output().unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    /// Repeats a command until it succeeds, because a busy machine can make the manager miss its time.
    #[track_caller]
    pub fn operate(&self, i: usize, arguments: &str) -> String {
        retry(arguments, || match self.cli(i, arguments) {
            (0, printed) => Ok(printed),
            (_, printed) => Err(printed),
        })
    }

    #[track_caller]
    pub fn assert_refused(&self, i: usize, arguments: &str, code: &str) {
        let (exit, printed) = self.cli(i, arguments);
        assert!(exit != 0 && printed.contains(code), "{exit}: {printed}");
    }

    /// Makes the table `t`, whose rows are numbers.
    pub fn with_table(self) -> Voters {
        self.group.write(0, "CREATE TABLE t (n INTEGER)");
        self
    }

    #[track_caller]
    pub fn insert(&self, i: usize, n: u64) {
        self.group.write(i, &format!("INSERT INTO t VALUES ({n})"));
    }

    #[track_caller]
    pub fn wait_rows(&self, i: usize, rows: &[u64]) {
        retry(&format!("n{i} has {rows:?}"), || {
            match self.group.numbers(i, "SELECT n FROM t ORDER BY n") {
                found if found == rows => Ok(()),
                found => Err(format!("{found:?}")),
            }
        });
    }
}
