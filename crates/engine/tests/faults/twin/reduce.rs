//! Makes a program small that shows a difference.

use std::time::{Duration, Instant};

use super::compare::Finding;
use super::script::{Script, Step};
use super::shorten::shorter;
use super::trial::{Trial, without_panic};

/// Runs a program from its beginning to the last comparison.
pub fn replay(script: &Script, unlike: bool) -> Result<(), Finding> {
    without_panic(|| {
        let mut trial = Trial::new(script, unlike)?;
        script.steps.iter().try_for_each(|step| trial.run(step))?;
        trial.finish()
    })
}

/// Leaves out whatever the difference does not need, for as long as there is time. Gives the program as it is
/// where the difference does not show again.
pub fn reduce(
    script: Script,
    finding: Finding,
    unlike: bool,
    within: Duration,
) -> (Script, Finding) {
    let until = Instant::now() + within;
    let mut smallest = Smallest { script, finding, unlike, until };
    let mut steps = smallest.script.steps.clone();
    steps.retain(|step| *step != Step::Compare);
    smallest.try_steps(steps);
    smallest.leave_steps_out();
    smallest.take_requests_apart();
    smallest.leave_steps_out();
    smallest.shorten_statements();
    smallest.leave_steps_out();
    (smallest.script, smallest.finding)
}

struct Smallest {
    script: Script,
    finding: Finding,
    unlike: bool,
    until: Instant,
}

impl Smallest {
    fn is_late(&self) -> bool {
        Instant::now() > self.until
    }

    /// Keeps these steps if they show the same kind of difference.
    fn try_steps(&mut self, steps: Vec<Step>) -> bool {
        let script = Script { steps, ..self.script.clone() };
        match replay(&script, self.unlike) {
            Err(finding) if finding.kind == self.finding.kind => {
                (self.script, self.finding) = (script, finding);
                true
            }
            _ => false,
        }
    }

    /// Halves first, then ever smaller pieces.
    fn leave_steps_out(&mut self) {
        let mut size = self.script.steps.len().div_ceil(2);
        while size > 0 && !self.is_late() {
            let shrunk = self.leave_out_pieces(size);
            size = if size == 1 && shrunk { 1 } else { size / 2 };
        }
    }

    fn leave_out_pieces(&mut self, size: usize) -> bool {
        let (mut end, mut shrunk) = (self.script.steps.len(), false);
        // From the end: later statements need the earlier ones.
        while end > 0 && !self.is_late() {
            let start = end.saturating_sub(size);
            let mut steps = self.script.steps.clone();
            steps.drain(start..end);
            shrunk |= self.try_steps(steps);
            end = start;
        }
        shrunk
    }

    /// Statements of one request run one by one, or some of them not at all.
    fn take_requests_apart(&mut self) {
        for i in (0..self.script.steps.len()).rev() {
            let (Step::Steps(all) | Step::Transaction(all)) = &self.script.steps[i] else {
                continue;
            };
            let all = all.clone();
            let mut steps = self.script.steps.clone();
            steps.splice(i..=i, all.iter().cloned().map(Step::Statement));
            if self.is_late() || self.try_steps(steps) {
                continue;
            }
            (0..all.len()).rev().for_each(|statement| self.leave_out_statement(i, statement));
        }
    }

    fn leave_out_statement(&mut self, step: usize, statement: usize) {
        let mut steps = self.script.steps.clone();
        if steps[step].statements().len() > 1 && !self.is_late() {
            steps[step].remove_statement(statement);
            self.try_steps(steps);
        }
    }

    fn shorten_statements(&mut self) {
        for step in 0..self.script.steps.len() {
            for statement in 0..self.script.steps[step].statements().len() {
                self.shorten(step, statement);
            }
        }
    }

    fn shorten(&mut self, step: usize, statement: usize) {
        let mut failed = 0;
        while !self.is_late() {
            let sql = &self.script.steps[step].statements()[statement];
            let Some(shorter) = shorter(sql).into_iter().nth(failed) else { return };
            let mut steps = self.script.steps.clone();
            steps[step].statements_mut()[statement] = shorter;
            failed += usize::from(!self.try_steps(steps));
        }
    }
}
