//! Makes up a program and runs it, step by step: what comes next depends on the schema that is there.

use super::compare::Finding;
use super::dice::Dice;
use super::grammar::Grammar;
use super::script::{Script, Step, Who};
use super::trial::{Trial, without_panic};

const CONTROL: [&str; 6] = ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE", "PRAGMA"];

/// The program of a seed, as far as it ran, and what it showed.
pub fn run(seed: u64, on_postgres: bool, unlike: bool) -> (Script, Result<(), Finding>) {
    let mut dice = Dice::new(seed);
    let length = dice.pick(&[10, 25, 50, 80]);
    let writer_in_memory = dice.hits(0.3);
    let mut script = Script { writer_in_memory, on_postgres, ..Script::default() };
    let ran = without_panic(|| {
        let trial = Trial::new(&script, unlike)?;
        let grammar = Grammar::new(dice, on_postgres);
        let mut program =
            Program { trial, grammar, steps: &mut script.steps, uses_temp: seed.is_multiple_of(2) };
        while program.steps.len() < length {
            program.go_on()?;
        }
        program.end()
    });
    (script, ran)
}

struct Program<'a> {
    trial: Trial,
    grammar: Grammar,
    steps: &'a mut Vec<Step>,
    uses_temp: bool,
}

impl Program<'_> {
    fn run(&mut self, step: Step) -> Result<(), Finding> {
        let changes_schema = step.statements().iter().any(|sql| may_change_schema(sql));
        self.steps.push(step);
        self.trial.run(&self.steps[self.steps.len() - 1])?;
        if changes_schema {
            self.grammar.schema = self.trial.catalogue()?.schema();
        }
        self.grammar.in_transaction = self.trial.is_in_transaction();
        Ok(())
    }

    fn go_on(&mut self) -> Result<(), Finding> {
        if self.grammar.in_transaction {
            return match self.grammar.statement() {
                Some(sql) => self.run(Step::Statement(sql)),
                None => Ok(()),
            };
        }
        match self.grammar.dice.unit() {
            drawn if drawn < 0.08 => self.run(Step::Compare),
            drawn if drawn < 0.09 => {
                let who = self.grammar.dice.pick(&[Who::Writer, Who::Readers, Who::All]);
                self.run(Step::Restart(who))
            }
            drawn if drawn < 0.11 && !self.steps.is_empty() => self.pattern(),
            drawn if drawn < 0.14 && self.uses_temp => self.temp_objects(),
            drawn if drawn < 0.17 => self.request(Step::Transaction),
            drawn if drawn < 0.23 => self.request(Step::Steps),
            drawn => match self.grammar.statement() {
                Some(sql) if drawn < 0.6 && !is_control(&sql) => self.run(Step::Steps(vec![sql])),
                Some(sql) => self.run(Step::Statement(sql)),
                None => Ok(()),
            },
        }
    }

    fn pattern(&mut self) -> Result<(), Finding> {
        let pattern = self.grammar.pattern();
        match self.grammar.dice.below(3) {
            0 => self.run(Step::Transaction(pattern)),
            1 => self.run(Step::Steps(pattern)),
            _ => pattern.into_iter().try_for_each(|sql| self.run(Step::Statement(sql))),
        }
    }

    /// A transaction with random statements while its TEMP objects exist.
    fn temp_objects(&mut self) -> Result<(), Finding> {
        let Some((mut statements, drops)) = self.grammar.temp_objects() else { return Ok(()) };
        for _ in 0..1 + self.grammar.dice.below(5) {
            statements.extend(self.grammar.statement().filter(|sql| !is_control(sql)));
        }
        statements.extend(drops);
        self.run(Step::Transaction(statements))
    }

    /// Several statements at once.
    fn request(&mut self, step: fn(Vec<String>) -> Step) -> Result<(), Finding> {
        let count = 2 + self.grammar.dice.below(6);
        let mut statements: Vec<String> =
            (0..count).filter_map(|_| self.grammar.statement()).collect();
        statements.retain(|sql| !is_control(sql));
        if statements.is_empty() { Ok(()) } else { self.run(step(statements)) }
    }

    fn end(mut self) -> Result<(), Finding> {
        if self.grammar.in_transaction {
            let end = self.grammar.dice.pick(&["COMMIT", "ROLLBACK"]);
            self.run(Step::Statement(end.into()))?;
        }
        if self.grammar.dice.hits(0.3) && !self.grammar.in_transaction {
            self.run(Step::Compare)?;
            self.run(Step::Refill)?;
        }
        self.trial.finish()
    }
}

fn first_word(sql: &str) -> &str {
    sql.split_whitespace().next().unwrap_or_default()
}

fn is_control(sql: &str) -> bool {
    CONTROL.contains(&first_word(sql))
}

fn may_change_schema(sql: &str) -> bool {
    ["CREATE", "ALTER", "DROP", "ROLLBACK", "RELEASE"].contains(&first_word(sql))
}
