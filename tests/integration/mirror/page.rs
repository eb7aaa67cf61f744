//! Types the commands of `docs/setups/sqlite-file.md`, and its reference's failover. `tests/manual` also compares all
//! their output, but needs namespaces.

use std::fs;

use crate::support::init::{Operator, commands_in};
use crate::support::ports::Ports;
use crate::support::repository;

struct Walkthrough {
    operator: Operator,
    page: String,
    ports: Ports,
}

impl Walkthrough {
    /// None without the programs that the page uses.
    fn new() -> Option<Walkthrough> {
        let operator = Operator::new();
        if operator.run("command -v sqlite3 && command -v curl").0 != 0 {
            eprintln!("skipped: the sqlite3 shell or curl is not installed");
            return None;
        }
        let ports = Ports::reserve(4);
        let read = |page| fs::read_to_string(repository(page)).unwrap().replace("\\\n", "");
        let mut page = read("docs/setups/sqlite-file.md");
        page.push_str(&read("docs/reference/mirror.md"));
        for (index, port) in (0..).zip([8080, 8079, 8180, 8179]) {
            page = page.replace(&format!("127.0.0.1:{port}"), &ports.address(index).to_string());
        }
        let follower = page.split("```toml\n").find(|block| block.starts_with("# b.toml")).unwrap();
        fs::write(operator.path("b.toml"), follower.split("```").next().unwrap()).unwrap();
        let flags = format!("--listen {} --admin-listen {}", ports.address(0), ports.address(1));
        page = page.replace("serve --mirror app.db", &format!("serve --mirror app.db {flags}"));
        Some(Walkthrough { operator, page, ports })
    }

    /// Repeats each command until it succeeds, and a query until it prints the page's rows. A person types more slowly.
    fn follow(&mut self, heading: &str) {
        let (_, section) = self.page.split_once(&format!("# {heading}\n")).expect(heading);
        let lines = commands_in(section.split("\n##").next().unwrap());
        assert!(!lines.is_empty(), "{heading}");
        for line in lines {
            if line.starts_with("syncline serve") || line.starts_with("export ") {
                self.operator.follow(&line);
            } else if line == "kill -9 %1" {
                let follower = self.ports.address(2);
                self.operator.waits_for(&format!("syncline diff app.db http://{follower}"), "");
                self.operator.kill_first();
            } else if line.starts_with("syncline export") && section.contains("exits with 5") {
                assert_eq!(self.operator.run(&line).0, 5, "{line}");
            } else if line.contains("SELECT") {
                let (_, below) = section.split_once(&line).unwrap();
                self.operator.waits_for(&line, below.split(['$', '`']).next().unwrap().trim());
            } else {
                self.operator.waits_for(&line, "");
            }
        }
    }
}

#[test]
fn the_recipes_bring_a_lost_file_back() {
    let Some(mut walk) = Walkthrough::new() else { return };
    walk.follow("Run your application");
    walk.follow("Back up and restore by hand");
}

#[test]
fn the_systemd_unit_restores_what_the_container_stored() {
    let Some(Walkthrough { operator, page, .. }) = Walkthrough::new() else { return };
    let page = page.replace("s3://acme-backups/app", "backups");
    let setting = |name: &str| page.lines().find_map(|line| line.strip_prefix(name)).expect(name);

    let entry_point: Vec<String> = serde_json::from_str(setting("ENTRYPOINT ")).unwrap();
    let container = entry_point.join(" ").replace("/data/app.db", "old.db");
    assert!(container.contains("--mirror old.db --backup backups "), "{container}");
    operator.succeeds(&format!("{container} sqlite3 old.db 'CREATE TABLE t AS SELECT 42'"));

    let unit = setting("ExecStart=/usr/bin/").replace("/var/lib/app/app.db", "new.db");
    assert!(unit.contains("--mirror new.db --backup backups "), "{unit}");
    let query = "sqlite3 new.db 'SELECT * FROM t' > rows";
    operator.succeeds(&unit.replace("/usr/local/bin/server", query));
    assert_eq!(operator.read("rows"), "42\n");
}

#[test]
fn the_recipes_lead_from_a_file_to_a_failover() {
    let Some(mut walk) = Walkthrough::new() else { return };
    for heading in ["Run the mirror as a separate service", "A read replica", "A change feed"] {
        walk.follow(heading);
    }
    walk.follow("Failing over by hand");

    let Walkthrough { operator, ports, .. } = &walk;
    // The export equals the copy, so the new mirror has not rebuilt it.
    let status = format!("syncline status http://{}", ports.address(3));
    let status = operator.waits_for(&status, "read the whole file");
    assert!(!status.contains("from scratch"), "{status}");
}
