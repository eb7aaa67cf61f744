//! `shell`: runs SQL from an argument, a pipe or a terminal.
//!
//! ```text
//! a person     edit       lines with history and completion; goes on after an error; Ctrl-C ends the statement
//! -c, a pipe   lines      stops at the first error, since what follows was written in the belief that it went well
//!              split      where statements end
//!              commands   .tables .schema .dump …, for both
//! ```
//!
//! Transactions span statements, and the prompt shows an open one. After a lost connection the shell reports the
//! transaction's outcome, or that it is unknown.
//!
//! A script's consecutive writes within a transaction share a request, because a round trip takes longer than an insert.
//!
//! `.dump` and all formats but `table` are streamed. A table needs all rows for its column widths, so one beyond the
//! node's limit fails with `RESPONSE_TOO_LARGE`.
//!
//! Left out: files to read statements from (a pipe does it), parameters.

mod commands;
mod complete;
mod dump;
mod edit;
mod split;
pub(crate) mod table;

use std::io::{BufRead, BufReader, IsTerminal};
use std::time::{Duration, Instant};

use crate::text::{InvalidBytes, TextReader};
use syncline_api::client::{Client, Part, Rows, SqlError, Stream};
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_store::sqlite::text::begins_with;

use super::arguments::{Format, ShellArgs};
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print, print_data, try_print_data};
use super::runtime::block_on;
use complete::Names;
use edit::{Editor, EditorInput};
use split::{Script, ScriptInput};

/// A statement may run for minutes (schema steps do).
const TIMEOUT: Duration = Duration::from_secs(900);
/// Bytes that are read or printed at once.
const PIECE: usize = 32 << 10;
/// The most statements in one request. More of them are hardly faster.
const MAX_BATCH: usize = 100;

/// Runs SQL on a node.
pub(crate) fn run(arguments: &ShellArgs) -> Outcome {
    let client = arguments.node.client(TIMEOUT)?;
    let stream = client.stream();
    let mut shell = ShellSession {
        client,
        stream,
        format: arguments.format,
        timer: false,
        max_batch: MAX_BATCH,
    };
    block_on(async move {
        match &arguments.command {
            Some(text) => shell.lines(whole_lines(text.as_bytes()), false).await,
            None if std::io::stdin().is_terminal() => shell.interact().await,
            None => shell.piped_script().await,
        }
    })
}

struct ShellSession {
    client: Client,
    stream: Stream,
    format: Format,
    timer: bool,
    /// It is lowered when a node or a proxy refuses a request as too large.
    max_batch: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CommandResult {
    Succeeded,
    /// The error was already reported.
    Failed,
    /// The shell ends.
    End,
}

impl ShellSession {
    /// A dump can exceed a transaction's limits, or write to SQLite's own tables. Its user then needs another way.
    async fn piped_script(&mut self) -> Outcome {
        const HINT: &str = "  hint: to load a dump that fails here, run `sqlite3 dump.db < FILE`, and then \
                            `syncline import URL --sqlite dump.db`";
        let mut start = String::new();
        let input = BufReader::with_capacity(PIECE, std::io::stdin().lock());
        let lines = whole_lines(input).zip(0..).map(|(line, at)| {
            if let (Ok(text), 0..2) = (&line.text, at) {
                start.extend(text.split_whitespace().take(4));
            }
            line
        });
        let mut outcome = self.lines(lines, true).await;
        // As SQLite's shell, ours, and Python's `iterdump` begin.
        let starts = ["PRAGMAforeign_keys=OFF;BEGINTRANSACTION;", "BEGINTRANSACTION;CREATE"];
        if starts.iter().any(|it| start.starts_with(it)) {
            match &mut outcome {
                Ok(Exit::No) => note(HINT),
                Err(failure) if !failure.text.contains(codes::TRANSACTION_OPEN) => {
                    failure.text += &format!("\n{HINT}")
                }
                _ => {}
            }
        }
        outcome
    }

    /// Runs lines to their end or to the first error, which names its line if `numbered`. The last
    /// statement needs no `;`.
    async fn lines(&mut self, lines: impl Iterator<Item = ScriptLine>, numbered: bool) -> Outcome {
        let mut script = Script::default();
        let mut pending = Vec::new();
        for ScriptLine { text, is_next_ready } in lines {
            let mut input = text.map(|text| script.take(&text));
            if let Ok(ScriptInput::Statements(statements)) = &mut input {
                pending.append(statements);
                // Never wait for input with statements pending: its writer may be waiting for their output.
                if is_next_ready {
                    continue;
                }
            }
            let exit = self.statements(&std::mem::take(&mut pending), numbered).await?;
            if exit != Exit::Yes {
                return Ok(exit);
            }
            if let ScriptInput::Command(line) = input? {
                match self.command(&line).await? {
                    CommandResult::Succeeded => {}
                    CommandResult::Failed => return Ok(Exit::No),
                    CommandResult::End => return self.script_ends(),
                }
            }
        }
        pending.extend(script.rest().map(|(at, sql)| (at, sql.to_owned())));
        match self.statements(&pending, numbered).await? {
            Exit::Yes => self.script_ends(),
            exit => Ok(exit),
        }
    }

    /// Runs statements up to the first error. Each comes with its line.
    async fn statements(&mut self, mut rest: &[(usize, String)], numbered: bool) -> Outcome {
        while let [(at, sql), ..] = rest {
            let batch = self.next_batch(rest);
            let exit = if batch.len() > 1 {
                match self.stream.execute_all(&batch).await {
                    Err(failure) if failure.is_too_large() => {
                        self.max_batch = batch.len() / 2;
                        continue;
                    }
                    outcomes => self.report_all(outcomes?, rest, numbered)?,
                }
            } else {
                self.statement(sql, numbered.then_some(*at)).await?
            };
            if exit != Exit::Yes {
                return Ok(exit);
            }
            rest = &rest[batch.len().max(1)..];
        }
        Ok(Exit::Yes)
    }

    /// The first statements that can share a request. None of them commits, so a lost answer leaves no doubt about what
    /// is stored. None returns rows, which would share one response's limit.
    fn next_batch<'s>(&self, statements: &'s [(usize, String)]) -> Vec<&'s str> {
        if !self.stream.in_transaction() || self.timer {
            return Vec::new();
        }
        let only_writes = |sql: &&str| {
            begins_with(sql, &["INSERT", "REPLACE", "UPDATE", "DELETE"])
                && !sql.to_ascii_uppercase().contains("RETURNING")
        };
        let texts = statements.iter().map(|(_, sql)| sql.as_str());
        texts.take(self.max_batch).take_while(only_writes).collect()
    }

    /// Prints what the first of `statements` gave.
    fn report_all(
        &self,
        outcomes: Vec<Result<Rows, SqlError>>,
        statements: &[(usize, String)],
        numbered: bool,
    ) -> Outcome {
        let results = outcomes.iter().flatten().map(|rows| table::render(rows, self.format));
        print_data(&String::from_iter(results))?;
        let Some(Err(error)) = outcomes.last() else { return Ok(Exit::Yes) };
        let (at, _) = statements[outcomes.len() - 1];
        note(words(error, numbered.then_some(at)));
        Ok(exit_of(error))
    }

    /// Fails if the script left a transaction open, because its changes are rolled back.
    fn script_ends(&self) -> Outcome {
        match self.stream.in_transaction() {
            false => Ok(Exit::Yes),
            true => Err(Failure::new(
                Exit::No,
                codes::TRANSACTION_OPEN,
                "a transaction was open at the end, and is rolled back",
                "end it with COMMIT",
            )),
        }
    }

    async fn interact(&mut self) -> Outcome {
        let mut editor = Editor::new(self.client.token())?;
        print("Statements end with `;`. `.help` shows more, `.quit` ends.\n")?;
        editor.names = Names::of(&self.client).await;
        let mut script = Script::default();
        loop {
            let prompt = match (script.is_fresh(), self.stream.in_transaction()) {
                (true, false) => "syncline> ",
                (true, true) => "syncline*> ",
                (false, _) => "     ...> ",
            };
            let read;
            (editor, read) = editor.ask(prompt).await?;
            let text = match read {
                EditorInput::Line(text) => text,
                EditorInput::Cancelled => {
                    (script, editor.entry) = Default::default();
                    continue;
                }
                EditorInput::End => break,
            };
            // Pasted text and entries of the history can have several lines.
            let inputs: Vec<_> = text.split('\n').map(|line| script.take(line)).collect();
            if script.is_fresh() {
                editor.remember();
            }
            if self.run_entry(&inputs, &mut editor.names).await == CommandResult::End {
                break;
            }
        }
        if script.rest().is_some() {
            note("the statement without a `;` is not run");
        }
        if self.stream.in_transaction() {
            note("the open transaction is rolled back");
        }
        Ok(Exit::Yes)
    }

    /// Runs what the user entered at one prompt, up to the first error, and reloads `names` if they may have changed.
    async fn run_entry(&mut self, inputs: &[ScriptInput], names: &mut Names) -> CommandResult {
        let mut result = CommandResult::Succeeded;
        let mut changes_names = false;
        for input in inputs {
            result = match input {
                ScriptInput::Command(line) => {
                    let finished =
                        self.interruptible(async |shell| shell.command(line).await).await;
                    finished.unwrap_or(CommandResult::Failed)
                }
                ScriptInput::Statements(statements) => {
                    changes_names |= statements.iter().any(|(_, sql)| complete::changes_names(sql));
                    self.run_all(statements).await
                }
            };
            if result != CommandResult::Succeeded {
                break;
            }
        }
        if changes_names {
            *names = Names::of(&self.client).await;
        }
        result
    }

    /// Runs the statements of one interactive line up to the first error.
    async fn run_all(&mut self, statements: &[(usize, String)]) -> CommandResult {
        for (_, sql) in statements {
            let exit = self.interruptible(async |shell| shell.statement(sql, None).await).await;
            if exit != Some(Exit::Yes) {
                return CommandResult::Failed;
            }
        }
        CommandResult::Succeeded
    }

    /// Runs a future until it completes or the user presses Ctrl-C, and reports an unknown outcome.
    async fn interruptible<T>(
        &mut self,
        what: impl AsyncFnOnce(&mut ShellSession) -> Result<T, Failure>,
    ) -> Option<T> {
        let open = self.stream.in_transaction();
        let done = tokio::select! {
            done = what(self) => Some(done),
            _ = tokio::signal::ctrl_c() => None,
        };
        let transaction = "the open transaction is lost with it, unless this was its COMMIT";
        match done {
            Some(Ok(done)) => return Some(done),
            Some(Err(failure)) => {
                failure.report();
                if open && !self.stream.in_transaction() {
                    note(format_args!("  {transaction}"));
                }
            }
            None => {
                self.stream = self.client.stream();
                note("\nstopped waiting; the statement may still take effect");
                if open {
                    note(format_args!("  {transaction}"));
                }
            }
        }
        None
    }

    /// Runs one statement and prints what it gave.
    async fn statement(&mut self, sql: &str, line: Option<usize>) -> Outcome {
        let began = Instant::now();
        let by_row =
            self.format != Format::Table && begins_with(sql, &["SELECT", "VALUES", "WITH"]);
        let ran = match by_row {
            true => self.stream_out(sql).await?,
            false => self.stream.execute(sql, &[]).await?,
        };
        match ran {
            Ok(rows) => {
                print_data(&table::render(&rows, self.format))?;
                if self.timer {
                    print(&format!("{:.1} ms\n", began.elapsed().as_secs_f64() * 1e3))?;
                }
                Ok(Exit::Yes)
            }
            Err(error) => {
                note(words(&error, line));
                Ok(exit_of(&error))
            }
        }
    }

    /// Prints a query's rows as they arrive, without keeping them.
    async fn stream_out(&mut self, sql: &str) -> Result<Result<Rows, SqlError>, Failure> {
        let (mut by_row, mut waiting) = (table::ByRow::new(self.format, Vec::new()), String::new());
        let ended = self.stream.each_part(sql, &[], |part| {
            match part {
                Part::Columns(columns) => {
                    by_row = table::ByRow::new(self.format, columns);
                    waiting += &by_row.head();
                }
                Part::Row(row) => waiting += &by_row.row(&row),
            }
            match waiting.len() >= PIECE {
                true => print_part(&std::mem::take(&mut waiting)),
                false => Ok(true),
            }
        });
        let ended = ended.await?;
        // The rows before an error are valid.
        print_data(&waiting)?;
        Ok(ended.map(|_| Rows::default()))
    }

    /// The rows of a query of the shell's own.
    async fn query(&mut self, sql: &str, arguments: &[Value]) -> Result<Rows, Failure> {
        self.stream.execute(sql, arguments).await?.map_err(|error| {
            let hint = error.hint.as_deref().unwrap_or_default();
            Failure::new(exit_of(&error), &error.code, &error.message, hint)
        })
    }
}

/// A script that retries after exit code 1 must not repeat a write that may have happened.
fn exit_of(error: &SqlError) -> Exit {
    if error.code == codes::OUTCOME_UNKNOWN { Exit::Unknown } else { Exit::No }
}

struct ScriptLine {
    text: Result<String, Failure>,
    /// Whether the next line can be read without waiting.
    is_next_ready: bool,
}

/// The lines of a script. Only the LF between them is taken: a CR before it may belong to a text.
fn whole_lines(script: impl BufRead) -> impl Iterator<Item = ScriptLine> {
    let mut input = BufReader::with_capacity(PIECE, TextReader::new(script, encoding_rs::UTF_8));
    let refuse = |message: String| {
        let hint = "convert the script to UTF-8, for example with iconv, and write binary values as x'...'";
        Failure::new(Exit::No, codes::SCRIPT_ENCODING, &message, hint)
    };
    let decode = move |line: std::io::Result<Vec<u8>>, at: u64| match line {
        Ok(line) if line.contains(&0) => Err(refuse(format!(
            "line {at} has a zero byte, as in UTF-32, or in UTF-16 without a byte order mark"
        ))),
        Ok(line) => Ok(String::from_utf8(line).expect("the reader yields UTF-8")),
        Err(error) => {
            let Some(invalid) = InvalidBytes::of(&error) else { return Err(error.into()) };
            Err(refuse(format!("line {at} {invalid}")))
        }
    };
    (1..).map_while(move |at| {
        let line = (&mut input).split(b'\n').next()?;
        Some(ScriptLine { text: decode(line, at), is_next_ready: input.buffer().contains(&b'\n') })
    })
}

/// Prints part of a result. Returns false if standard output is closed.
fn print_part(text: &str) -> Result<bool, String> {
    try_print_data(text).map_err(|error| error.message().to_owned())
}

/// Formats an error with its most specific code and its hint.
fn words(error: &SqlError, line: Option<usize>) -> String {
    let code = error.extended_code.as_deref().unwrap_or(&error.code);
    let hint = error.hint.as_deref().filter(|hint| !hint.is_empty());
    let hint = hint.map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
    let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    format!("error: {line}{} ({code}){hint}", error.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_know_their_lines() {
        let mut script = Script::default();
        let mut seen = Vec::new();
        for line in
            ["-- first", "", "SELECT 1; SELECT", "2;", ".help", "INSERT", "INTO t; SELECT 3"]
        {
            match script.take(line) {
                ScriptInput::Command(line) => seen.push((0, line)),
                ScriptInput::Statements(statements) => seen.extend(statements),
            }
        }
        let seen: Vec<(usize, &str)> = seen.iter().map(|(at, sql)| (*at, sql.as_str())).collect();
        let expected = [(3, "SELECT 1;"), (3, "SELECT\n2;"), (0, ".help"), (6, "INSERT\nINTO t;")];
        assert_eq!(seen, expected);
        assert_eq!(script.rest(), Some((7, "SELECT 3")));
    }
}
