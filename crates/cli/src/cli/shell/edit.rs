//! Interactive input: line editing, history and completion.
//!
//! The history lies in `$XDG_STATE_HOME/syncline/history` (`~/.local/state` without it), for its owner only. A
//! statement that begins with a space is not kept, and none that holds the token in use. Where it cannot be
//! written the shell goes on without.

use std::path::PathBuf;

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Helper};
use syncline_base::codes;

use super::super::exit::{Exit, Failure};
use super::complete::Names;

/// The length of the history.
const KEPT: usize = 2_000;

pub(crate) enum EditorInput {
    Line(String),
    /// Ctrl-C discards the pending input.
    Cancelled,
    /// Ctrl-D.
    End,
}

/// A terminal with a history.
pub(crate) struct Editor {
    lines: rustyline::Editor<Completing, FileHistory>,
    history: Option<PathBuf>,
    token: Option<String>,
    /// What is completed.
    pub names: Names,
    /// The lines since the last statement's end.
    pub entry: String,
}

#[derive(Default)]
struct Completing(Names);

impl Helper for Completing {}
impl Highlighter for Completing {}
impl Validator for Completing {}
impl Hinter for Completing {
    type Hint = String;
}

impl Completer for Completing {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _context: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.0.complete(line, at))
    }
}

impl Editor {
    /// `token` is kept out of the history.
    pub fn new(token: Option<&str>) -> Result<Editor, Failure> {
        let config = Config::builder()
            .history_ignore_space(true)
            .max_history_size(KEPT)
            .and_then(|config| config.history_ignore_dups(true))
            .map_err(failed)?
            .completion_type(CompletionType::List)
            .build();
        let mut lines = rustyline::Editor::with_config(config).map_err(failed)?;
        lines.set_helper(Some(Completing::default()));
        let history = place();
        if let Some(file) = &history {
            // The file is missing on first use.
            drop(lines.load_history(file));
        }
        let token = token.filter(|token| !token.is_empty()).map(str::to_owned);
        Ok(Editor { lines, history, token, names: Names::default(), entry: String::new() })
    }

    /// Reads a line on another thread, so that the runtime notices closed connections and does not send the next
    /// statement on one.
    pub async fn ask(mut self, prompt: &'static str) -> Result<(Editor, EditorInput), Failure> {
        let asked = tokio::task::spawn_blocking(move || (self.read(prompt), self)).await;
        let panicked =
            |_| Failure::new(Exit::No, codes::INTERNAL, "internal error while reading a line", "");
        let (read, editor) = asked.map_err(panicked)?;
        Ok((editor, read?))
    }

    fn read(&mut self, prompt: &str) -> Result<EditorInput, Failure> {
        if let Some(helper) = self.lines.helper_mut() {
            std::mem::swap(&mut helper.0, &mut self.names);
        }
        let read = self.lines.readline(prompt);
        if let Some(helper) = self.lines.helper_mut() {
            std::mem::swap(&mut helper.0, &mut self.names);
        }
        match read {
            Ok(line) => {
                if !self.entry.is_empty() {
                    self.entry.push('\n');
                }
                self.entry.push_str(&line);
                Ok(EditorInput::Line(line))
            }
            Err(ReadlineError::Interrupted) => Ok(EditorInput::Cancelled),
            Err(ReadlineError::Eof) => Ok(EditorInput::End),
            Err(error) => Err(failed(error)),
        }
    }

    /// Keeps the lines since the last time as one entry.
    pub fn remember(&mut self) {
        let entry = std::mem::take(&mut self.entry);
        let secret = self.token.as_ref().is_some_and(|token| entry.contains(token));
        if entry.trim().is_empty() || secret {
            return;
        }
        drop(self.lines.add_history_entry(entry));
        if let Some(file) = &self.history {
            drop(self.lines.append_history(file));
        }
    }
}

/// Returns the history file's path and creates its folder.
fn place() -> Option<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    // The XDG specification ignores a relative path, such as one with an unexpanded `~`.
    let state = set("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let state = state.or_else(|| Some(PathBuf::from(set("HOME")?).join(".local/state")))?;
    let folder = state.join("syncline");
    std::fs::create_dir_all(&folder).ok()?;
    Some(folder.join("history"))
}

fn failed(error: ReadlineError) -> Failure {
    Failure::new(Exit::Usage, codes::TERMINAL, &format!("the terminal cannot be used: {error}"), "")
}
