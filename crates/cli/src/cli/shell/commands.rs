//! The shell's dot commands.

use std::path::PathBuf;

use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::sqlite_format::sql::terminated;

use super::super::arguments::Format;
use super::super::exit::Failure;
use super::super::import;
use super::super::output::{note, print, print_data, printable};
use super::{CommandResult, ShellSession};

const HELP: &str = "\
.tables                  tables and views
.schema [TABLE]          their CREATE statements
.indexes [TABLE]         indexes, and what they are on
.mode table|csv|json|line   how results are written
.import FILE TABLE       the rows of a CSV file into a table
.dump [TABLE]            statements that make the database again
.timer on|off            how long statements take
.position                the database's replication position
.quit                    ends (Ctrl-D, too)
";

const TABLES: &str = "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view') \
                      AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY name";
const SCHEMA: &str = "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL \
                      AND (?1 IS NULL OR tbl_name = ?1 COLLATE NOCASE) \
                      ORDER BY tbl_name, type <> 'table', name";
const INDEXES: &str = "SELECT name || ' on ' || tbl_name FROM sqlite_schema WHERE type = 'index' \
                       AND (?1 IS NULL OR tbl_name = ?1 COLLATE NOCASE) ORDER BY tbl_name, name";

impl ShellSession {
    /// Runs a command. It ends with its line; a `;` out of habit does no harm.
    pub(super) async fn command(&mut self, line: &str) -> Result<CommandResult, Failure> {
        let words = words(line.trim_end_matches(';'));
        match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            [".quit" | ".exit"] => return Ok(CommandResult::End),
            [".help"] => print(HELP)?,
            [".tables"] => self.list(TABLES, None).await?,
            [".schema"] => self.schema(Value::Null).await?,
            [".schema", table] => self.schema(Value::Text((*table).to_owned())).await?,
            [".indexes"] => self.list(INDEXES, Some(None)).await?,
            [".indexes", table] => self.list(INDEXES, Some(Some(table))).await?,
            [".position"] => self.list("SELECT syncline_position()", None).await?,
            [".mode", mode] => return Ok(self.set_format(mode)),
            [".timer", on @ ("on" | "off")] => self.timer = *on == "on",
            [".dump"] => self.dump(None).await?,
            [".dump", table] => self.dump(Some(table)).await?,
            [".import", file, table] => self.import(file, table).await?,
            others => {
                let line = printable(line);
                match others.first().and_then(|command| usage(command)) {
                    Some(usage) => {
                        note(format_args!("error: {line} has the wrong arguments; usage:\n{usage}"))
                    }
                    None => note(format_args!("error: {line} is not a command; .help lists them")),
                }
                return Ok(CommandResult::Failed);
            }
        }
        Ok(CommandResult::Succeeded)
    }

    /// Prints the CREATE statements of one table, or of all tables if `table` is NULL.
    async fn schema(&mut self, table: Value) -> Result<(), Failure> {
        for row in self.query(SCHEMA, &[table]).await?.rows {
            if let [Value::Text(sql)] = &row[..] {
                print_data(&(terminated(sql) + "\n"))?;
            }
        }
        Ok(())
    }

    /// Prints a query's first column, a line each. `about`: the one argument, if it has one.
    async fn list(&mut self, sql: &str, about: Option<Option<&str>>) -> Result<(), Failure> {
        let argument =
            about.map(|name| name.map_or(Value::Null, |name| Value::Text(name.to_owned())));
        let rows = self.query(sql, argument.as_slice()).await?;
        for value in rows.rows.into_iter().filter_map(|row| row.into_iter().next()) {
            if let Value::Text(text) = value {
                print_data(&format!("{text}\n"))?;
            }
        }
        Ok(())
    }

    fn set_format(&mut self, mode: &str) -> CommandResult {
        match <Format as clap::ValueEnum>::from_str(mode, true) {
            Ok(format) => {
                self.format = format;
                CommandResult::Succeeded
            }
            Err(_) => {
                note(format_args!(
                    "error: {} is not a mode; there are table, csv, json and line",
                    printable(mode)
                ));
                CommandResult::Failed
            }
        }
    }

    async fn import(&mut self, file: &str, table: &str) -> Result<(), Failure> {
        if self.stream.in_transaction() {
            return Err(Failure::new(
                super::Exit::No,
                codes::IMPORT_IN_TRANSACTION,
                "an import has transactions of its own",
                "COMMIT or ROLLBACK first",
            ));
        }
        import::sheet_into(self.client.clone(), &PathBuf::from(file), table).await
    }
}

/// What the help says of a command.
fn usage(command: &str) -> Option<&'static str> {
    HELP.lines().find(|line| line.split_whitespace().next() == Some(command))
}

/// The words of a line: between spaces, or between quotes.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in line.chars() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, c) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_found_in_the_help() {
        assert!(usage(".import").is_some_and(|usage| usage.starts_with(".import FILE TABLE")));
        assert_eq!(usage(".imp"), None);
    }

    #[test]
    fn words_may_be_quoted() {
        assert_eq!(words(".import  'a b.csv' \"t\"x"), [".import", "a b.csv", "tx"]);
        assert_eq!(words(".mode csv"), [".mode", "csv"]);
    }
}
