//! Commands whose output goes nowhere: to a full disk, or to a program that has ended. No command may panic, and who
//! could not read an answer must learn of it.

use std::fs::File;
use std::process::{Output, Stdio};

use crate::support::process;
use crate::support::process::Node;
use crate::support::program::command;

fn full() -> Stdio {
    File::options().write(true).open("/dev/full").unwrap().into()
}

/// The end of a pipe whose reading end is closed.
fn closed() -> Stdio {
    let (reading, writing) = std::io::pipe().unwrap();
    drop(reading);
    writing.into()
}

fn code(output: &Output) -> i32 {
    output.status.code().expect("it was not killed")
}

fn err(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A node, and files for the commands that need some.
struct Place {
    dir: tempfile::TempDir,
    node: Node,
}

impl Place {
    fn new() -> Place {
        let dir = tempfile::tempdir().unwrap();
        let mut node =
            Node::new(dir.path(), "w", "role = \"writer\"\nbacking = \"sqlite:main.db\"");
        node.start();
        node.wait_ready();
        process::execute(node.listen, "CREATE TABLE t (x INTEGER PRIMARY KEY)", &[]).unwrap();
        for (name, x) in [("a.db", 1), ("b.db", 2), ("c.db", 1)] {
            let sql = format!("CREATE TABLE t (x INTEGER PRIMARY KEY); INSERT INTO t VALUES ({x})");
            let db = rusqlite::Connection::open(dir.path().join(name)).unwrap();
            db.execute_batch(&sql).unwrap();
        }
        std::fs::write(dir.path().join("rows.csv"), "x\n").unwrap();
        Place { dir, node }
    }

    /// Words of a command line, with this place's addresses and files in them.
    fn words(&self, line: &str) -> Vec<String> {
        let file = |name: &str| self.dir.path().join(name).to_str().unwrap().to_owned();
        let word = |word: &str| match word {
            "URL" => format!("http://{}", self.node.listen),
            "ADMIN" => format!("http://{}", self.node.admin),
            name if name.ends_with(".db") || name.ends_with(".csv") || name.ends_with(".toml") => {
                file(name)
            }
            "TOKENS" => file("tokens"),
            word => word.replace('+', " "),
        };
        line.split(' ').map(word).collect()
    }

    fn run(&self, line: &str, out: Stdio, err: Stdio) -> Output {
        let words = self.words(line);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        command(&words)
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn()
            .unwrap()
            .wait_with_output()
            .unwrap()
    }
}

/// Every command that prints an answer and needs no other server, and how it ends. `+` is a space.
const ANSWERS: [(&str, i32); 27] = [
    ("config check", 0),
    ("config show", 0),
    ("config show -c w/syncline.toml", 0),
    ("explain", 0),
    ("explain --json", 0),
    ("health ADMIN", 0),
    ("health ADMIN --role reader", 1),
    ("status ADMIN", 0),
    ("status ADMIN --json", 0),
    ("status ADMIN --watch", 0),
    ("held list ADMIN", 0),
    ("verify ADMIN", 0),
    ("shell URL -c SELECT+1", 0),
    ("shell URL --format csv -c SELECT+1", 0),
    ("shell URL -c .tables", 0),
    ("shell URL -c .dump", 0),
    ("shell URL -c .help", 0),
    ("token create one --scope *:read --file TOKENS", 0),
    ("token create two --scope *:read --file TOKENS", 0),
    ("token list --file TOKENS", 0),
    ("token list --json --file TOKENS", 0),
    ("diff a.db b.db", 1),
    ("diff a.db b.db --json", 1),
    ("diff a.db c.db", 0),
    ("sync a.db b.db --dry-run", 0),
    ("import URL --csv rows.csv --table t", 0),
    ("import URL --csv rows.csv --table t --json", 0),
];

#[test]
fn an_answer_that_cannot_be_written_is_said() {
    let place = Place::new();
    for (line, _) in ANSWERS {
        let output = place.run(line, full(), Stdio::piped());
        assert_eq!(code(&output), 5, "{line}: {}", err(&output));
        assert!(err(&output).contains("(OUTPUT_FAILED)"), "{line}: {}", err(&output));
    }
}

#[test]
fn a_closed_output_pipe_is_no_error() {
    let place = Place::new();
    for (line, exit) in ANSWERS {
        let output = place.run(line, closed(), Stdio::piped());
        assert_eq!(code(&output), exit, "{line}: {}", err(&output));
        assert!(!err(&output).contains("panicked"), "{line}: {}", err(&output));
    }
}

/// What is beside the answer changes no exit code: neither a failure's words nor a note.
#[test]
fn words_that_cannot_be_written_change_nothing() {
    let place = Place::new();
    for (line, exit) in [
        ("explain -c nothing.toml", 2),
        ("shell URL -c nonsense", 1),
        ("shell URL -c .nonsense", 1),
        ("diff a.db b.db", 1),
        ("sync a.db b.db --yes", 0),
        ("import URL --csv rows.csv --table t", 0),
        ("gateway nothing.db --listen 127.0.0.1:0", 2),
        ("promote ADMIN --to somebody", 2),
    ] {
        for words in [full(), closed()] {
            let output = place.run(line, Stdio::piped(), words);
            assert_eq!(code(&output), exit, "{line}");
        }
    }
}
