//! A working directory in which `syncline init` writes the folder `prod`, and the nodes that run from it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::files::Running;
use super::program::PROGRAM;
use super::{repository, retry};

/// The commands below a heading of `docs/operate/deploy.md`.
pub fn commands_of(heading: &str) -> Vec<String> {
    let page = fs::read_to_string(repository("docs/operate/deploy.md")).unwrap();
    let (_, section) = page.split_once(&format!("\n## {heading}\n")).expect(heading);
    commands_in(section.split("\n## ").next().unwrap())
}

/// The lines of the `sh` blocks in `text`, and the commands of its `console` blocks.
pub fn commands_in(text: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for block in text.split("```").skip(1).step_by(2) {
        let mut lines = block.lines();
        match lines.next() {
            Some("sh") => commands.extend(lines),
            Some("console") => commands.extend(lines.filter_map(|line| line.strip_prefix("$ "))),
            _ => {}
        }
    }
    commands.into_iter().map(String::from).collect()
}

pub struct Operator {
    // Before `dir`, so that they end before it is deleted.
    nodes: Vec<Running>,
    dir: TempDir,
    /// The `export` lines so far.
    exports: String,
}

impl Operator {
    pub fn new() -> Operator {
        Operator { nodes: Vec::new(), dir: tempfile::tempdir().unwrap(), exports: String::new() }
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
    }

    /// A shell that finds the program, and has no other variable. Its umask hides no mode.
    fn shell(&self, line: &str) -> Command {
        let programs = Path::new(PROGRAM).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("umask 0\n{}{line}", self.exports));
        shell.env_clear().env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
        shell.current_dir(&self.dir).stdin(Stdio::null());
        shell
    }

    /// The exit code, and all that the line printed.
    pub fn run(&self, line: &str) -> (i32, String) {
        let output = self.shell(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }

    #[track_caller]
    pub fn succeeds(&self, line: &str) -> String {
        let (code, text) = self.run(line);
        assert_eq!(code, 0, "{line}\n{text}");
        text
    }

    /// Expects exit code 2 and this error code.
    #[track_caller]
    pub fn is_refused(&self, line: &str, code: &str) -> String {
        let (exit, text) = self.run(line);
        assert!(exit == 2 && text.contains(code), "{line}\nexit {exit}: {text}");
        text
    }

    /// Repeats a command until it succeeds and prints `expected`.
    #[track_caller]
    pub fn waits_for(&self, line: &str, expected: &str) -> String {
        retry(line, || match self.run(line) {
            (0, text) if text.contains(expected) => Ok(text),
            (_, text) => Err(text + &fs::read_to_string(self.path("log")).unwrap_or_default()),
        })
    }

    /// Runs a line that contains `syncline serve` or `syncline run`, until the test ends.
    pub fn serve(&mut self, line: &str) {
        // The node must stay this test's child, and write to the log that a failure prints.
        let line = line.trim_end_matches(" &");
        let line = line.split_once(" 2> ").map_or(line, |(command, _)| command);
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        let line = line.replace("syncline serve", "exec syncline serve");
        let mut shell = self.shell(&line.replace("syncline run", "exec syncline run"));
        self.nodes.push(Running(shell.stderr(log).spawn().unwrap()));
    }

    /// Kills the oldest node that runs.
    pub fn kill_first(&mut self) {
        self.nodes.remove(0);
    }

    /// Does what a reader does with a line of the manual.
    #[track_caller]
    pub fn follow(&mut self, line: &str) {
        if line.starts_with("syncline serve") {
            self.serve(line);
        } else if line.starts_with("export ") {
            self.exports += &format!("{line}\n");
        } else if line.starts_with("syncline cluster status") {
            self.waits_for(line, "all is well");
        } else {
            self.succeeds(line);
        }
    }
}
