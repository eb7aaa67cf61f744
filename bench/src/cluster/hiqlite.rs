//! hiqlite with three members that sync each append. Its clients run inside its leader, so they pay for no HTTP.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::node::{Process, free_address};
use crate::workload::{BODY, CREATE, INSERT};
use crate::{Result, Settings};

pub struct Hiqlite {
    members: Vec<Process>,
    _dir: tempfile::TempDir,
}

fn read_line(member: &mut Process) -> Result<String> {
    let output = BufReader::new(member.0.stdout.as_mut().expect("it is piped"));
    Ok(output.lines().next().ok_or("a member of hiqlite has ended")??)
}

impl Hiqlite {
    /// None if `program` is not built.
    pub fn start(settings: &Settings, program: &Path) -> Result<Option<Hiqlite>> {
        let Ok(program) = program.canonicalize() else { return Ok(None) };
        let (dir, addresses) = (
            settings.fresh_dir()?,
            (0..6).map(|_| Ok(free_address()?.to_string())).collect::<Result<Vec<_>>>()?,
        );
        let member = |id: &str| {
            let mut command = Command::new(&program);
            command.args([id, CREATE, INSERT, BODY]).args(&addresses).current_dir(&dir);
            Ok(Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
        };
        let mut members = ["1", "2", "3"].into_iter().map(member).collect::<Result<Vec<_>>>()?;
        members.iter_mut().try_for_each(|member| read_line(member).map(drop))?;
        Ok(Some(Hiqlite { members, _dir: dir }))
    }

    /// Inserts a second.
    pub fn rate(&mut self, settings: &Settings, clients: usize) -> Result<f64> {
        for member in &mut self.members {
            writeln!(
                member.0.stdin.as_mut().expect("it is piped"),
                "{clients} {}",
                settings.seconds
            )?;
            if let Ok(rate) = read_line(member)?.parse() {
                return Ok(rate);
            }
        }
        Err("hiqlite has no leader".into())
    }
}
