//! Asks an endpoint about many tables at once.

use syncline_base::error::Result;

use crate::endpoint::survey::Measure;
use crate::endpoint::{Endpoint, Plan, Probe, Summary};

use crate::pair::Pair;
use crate::sides::{Side, Sides};

pub(crate) type Question<'p> = (&'p Pair, Measure);

/// The answers, in the order of the questions.
pub(crate) struct Answers(std::vec::IntoIter<Summary>);

impl Answers {
    pub fn take(&mut self) -> Summary {
        self.0.next().expect("an endpoint answers every probe")
    }
}

pub(crate) fn ask(
    end: &mut dyn Endpoint,
    side: Side,
    questions: &[Question<'_>],
) -> Result<Answers> {
    let probes: Vec<Probe<'_>> = questions
        .iter()
        .map(|(pair, measure)| Probe { plan: pair.plan_of(side), measure: measure.clone() })
        .collect();
    let answers = match probes.is_empty() {
        true => Vec::new(),
        false => end.survey(&probes).map_err(|error| side.name_in(error))?,
    };
    Ok(Answers(answers.into_iter()))
}

/// Asks A and B at the same time.
pub(crate) fn ask_both(
    sides: &mut Sides<'_>,
    questions: &[Vec<Question<'_>>; 2],
) -> Result<(Answers, Answers)> {
    sides.both(|end, side| ask(end, side, &questions[side]))
}

/// Counts the rows of one table.
pub(crate) fn count(end: &mut dyn Endpoint, plan: &Plan) -> Result<u64> {
    let answers = end.survey(&[Probe { plan, measure: Measure::Count }])?;
    Ok(Answers(answers.into_iter()).take().rows)
}
