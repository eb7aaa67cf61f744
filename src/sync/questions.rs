//! Asks an endpoint about many tables at once.

use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Probe, Summary};
use crate::error::Result;

use super::compare::{Ends, both, on_side};
use super::pair::Pair;

pub(super) type Question<'p> = (&'p Pair, Measure);

/// The answers, in the order of the questions.
pub(super) struct Answers(std::vec::IntoIter<Summary>);

impl Answers {
    pub fn take(&mut self) -> Summary {
        self.0.next().expect("an endpoint answers every probe")
    }
}

/// Asks side 0 (A) or 1 (B).
pub(super) fn ask(
    end: &mut dyn Endpoint,
    side: usize,
    questions: &[Question<'_>],
) -> Result<Answers> {
    let probes: Vec<Probe<'_>> = questions
        .iter()
        .map(|(pair, measure)| Probe { plan: pair.plan(side), measure: measure.clone() })
        .collect();
    let answers = match probes.is_empty() {
        true => Vec::new(),
        false => end.survey(&probes).map_err(|error| on_side(error, side))?,
    };
    Ok(Answers(answers.into_iter()))
}

/// Asks A and B at the same time.
pub(super) fn ask_both(
    ends: &mut Ends<'_>,
    questions: &[Vec<Question<'_>>; 2],
) -> Result<(Answers, Answers)> {
    both(ends, |end, side| ask(end, side, &questions[side]))
}
