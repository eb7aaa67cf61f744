//! A program: what runs on which stream, and when nodes restart. It is written as SQL with directives.
//!
//! ```text
//! -- before SQL              run by plain SQLite on the file that the writer then opens
//! -- writer in memory        the writer's copy is in memory; else it is the backing file
//! -- postgres                the backing database is on a PostgreSQL server
//! -- steps … -- end          one request, each statement a transaction of its own
//! -- transaction … -- end    one request: BEGIN, each statement if the last one went well, COMMIT
//! -- restart writer|readers|all
//! -- refill                  the readers begin again without their copies
//! -- compare
//! ```
//!
//! All else runs on one stream, which may have a transaction open. A statement ends with a semicolon at the
//! end of a line.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    Writer,
    Readers,
    /// At once, as if the process that has them all was killed.
    All,
}

const NODES: [(&str, Who); 3] =
    [("writer", Who::Writer), ("readers", Who::Readers), ("all", Who::All)];

#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    Statement(String),
    Steps(Vec<String>),
    Transaction(Vec<String>),
    Restart(Who),
    Refill,
    Compare,
}

impl Step {
    pub fn statements(&self) -> &[String] {
        match self {
            Step::Statement(sql) => std::slice::from_ref(sql),
            Step::Steps(all) | Step::Transaction(all) => all,
            Step::Restart(_) | Step::Refill | Step::Compare => &[],
        }
    }

    pub fn statements_mut(&mut self) -> &mut [String] {
        match self {
            Step::Statement(sql) => std::slice::from_mut(sql),
            Step::Steps(all) | Step::Transaction(all) => all,
            Step::Restart(_) | Step::Refill | Step::Compare => &mut [],
        }
    }

    /// Of a request with several.
    pub fn remove_statement(&mut self, at: usize) {
        if let Step::Steps(all) | Step::Transaction(all) = self {
            all.remove(at);
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Script {
    pub before: Vec<String>,
    pub writer_in_memory: bool,
    pub on_postgres: bool,
    pub steps: Vec<Step>,
}

impl Script {
    pub fn read(text: &str) -> Script {
        let mut script = Script::default();
        let (mut statement, mut request) = (String::new(), None);
        for line in text.lines() {
            if statement.is_empty()
                && let Some(directive) = line.strip_prefix("-- ")
            {
                script.direct(directive, &mut request);
                continue;
            }
            statement += line;
            statement.push('\n');
            let Some(sql) = statement.trim().strip_suffix(';') else { continue };
            match &mut request {
                Some(statements) => statements.push(sql.to_owned()),
                None => script.steps.push(Step::Statement(sql.to_owned())),
            }
            statement.clear();
        }
        assert_eq!(statement.trim(), "", "a statement ends with a semicolon");
        script
    }

    fn direct(&mut self, directive: &str, request: &mut Option<Vec<String>>) {
        match directive.split_once(' ').unwrap_or((directive, "")) {
            ("before", sql) => self.before.push(sql.to_owned()),
            ("writer", "in memory") => self.writer_in_memory = true,
            ("postgres", "") => self.on_postgres = true,
            ("steps", "") => {
                self.steps.push(Step::Steps(Vec::new()));
                *request = Some(Vec::new());
            }
            ("transaction", "") => {
                self.steps.push(Step::Transaction(Vec::new()));
                *request = Some(Vec::new());
            }
            ("end", "") => {
                let read = request.take().expect("a request began");
                if let Some(Step::Steps(all) | Step::Transaction(all)) = self.steps.last_mut() {
                    *all = read;
                }
            }
            ("restart", name) => {
                let who = NODES.iter().find(|(known, _)| *known == name).expect("a known node");
                self.steps.push(Step::Restart(who.1));
            }
            ("refill", "") => self.steps.push(Step::Refill),
            ("compare", "") => self.steps.push(Step::Compare),
            _ => panic!("no directive: {directive}"),
        }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.before.iter().try_for_each(|sql| writeln!(f, "-- before {sql}"))?;
        if self.writer_in_memory {
            writeln!(f, "-- writer in memory")?;
        }
        if self.on_postgres {
            writeln!(f, "-- postgres")?;
        }
        self.steps.iter().try_for_each(|step| step.fmt(f))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut request = |name, all: &Vec<String>| {
            writeln!(f, "-- {name}")?;
            all.iter().try_for_each(|sql| writeln!(f, "{sql};"))?;
            writeln!(f, "-- end")
        };
        match self {
            Step::Statement(sql) => writeln!(f, "{sql};"),
            Step::Steps(all) => request("steps", all),
            Step::Transaction(all) => request("transaction", all),
            Step::Restart(who) => {
                let name = NODES.iter().find(|(_, known)| known == who).map(|(name, _)| name);
                writeln!(f, "-- restart {}", name.expect("each has a name"))
            }
            Step::Refill => writeln!(f, "-- refill"),
            Step::Compare => writeln!(f, "-- compare"),
        }
    }
}
