//! What a client and its gateway have already sent each other. The gateway confirms each of these copies before the
//! client uses it ([`wire::unchanged`](crate::endpoint::wire::unchanged)).

use std::collections::{BTreeMap, HashMap, HashSet};

use syncline_base::error::Result;

use super::failure::missing;
use super::session::RemoteSession;
use crate::endpoint::wire::Call;
use crate::endpoint::wire::unchanged::{
    Catalogue, CatalogueUpdate, MAX_PROBES, SurveyRequest, tag,
};
use crate::endpoint::{Probe, Summary};

/// The most prefixes whose state is remembered. A round reads two or three.
const MAX_PREFIXES: usize = 16;

#[derive(Default)]
pub(super) struct Known {
    catalogue: Catalogue,
    catalogue_tag: String,
    /// The state entries, by the prefix that they were read with.
    states: HashMap<String, BTreeMap<String, String>>,
    /// The tags of the plans that were sent.
    plans: HashSet<String>,
}

impl Known {
    pub fn catalogue(&mut self, session: &mut RemoteSession) -> Result<Catalogue> {
        let call = Call::CatalogueIfChanged { known: self.catalogue_tag.clone() };
        let update: CatalogueUpdate = session.value(&call, &[])?;
        if let Some(catalogue) = update.changed {
            self.catalogue = catalogue;
            self.catalogue_tag = update.tag;
            self.plans.clear();
        }
        let mut catalogue = self.catalogue.clone();
        for (table, size) in catalogue.0.iter_mut().zip(update.sizes) {
            (table.rows, table.bytes) = size;
        }
        Ok(catalogue)
    }

    pub fn state(
        &mut self,
        session: &mut RemoteSession,
        prefix: &str,
    ) -> Result<Vec<(String, String)>> {
        if self.states.len() >= MAX_PREFIXES {
            self.states.clear();
        }
        let entries = self.states.entry(prefix.to_owned()).or_default();
        let call = Call::StateIfChanged { prefix: prefix.to_owned(), known: tag(entries) };
        if let Some(changed) = session.value(&call, &[])? {
            *entries = changed;
        }
        Ok(entries.clone().into_iter().collect())
    }

    /// Anticipates a write. If the write fails, the tags differ and the gateway sends the entries again.
    pub fn write_state(&mut self, state: &[(String, Option<String>)]) {
        for (prefix, entries) in &mut self.states {
            for (name, value) in state.iter().filter(|(name, _)| name.starts_with(prefix)) {
                match value {
                    Some(value) => entries.insert(name.clone(), value.clone()),
                    None => entries.remove(name),
                };
            }
        }
    }

    pub fn survey(
        &mut self,
        session: &mut RemoteSession,
        probes: &[Probe<'_>],
    ) -> Result<Vec<Summary>> {
        let mut summaries = Vec::new();
        for probes in probes.chunks(MAX_PROBES) {
            let mut answers: Option<Vec<Summary>> = session.value(&self.call_for(probes), &[])?;
            if answers.is_none() {
                // The gateway has restarted, or has made room for other plans.
                self.plans.clear();
                answers = session.value(&self.call_for(probes), &[])?;
            }
            let answers = answers.filter(|answers| answers.len() == probes.len());
            summaries.extend(answers.ok_or_else(|| missing("an answer to every probe"))?);
        }
        Ok(summaries)
    }

    fn call_for(&mut self, probes: &[Probe<'_>]) -> Call {
        let mut request = SurveyRequest { plans: Vec::new(), probes: Vec::new() };
        for probe in probes {
            let tag = tag(probe.plan);
            if self.plans.insert(tag.clone()) {
                request.plans.push(probe.plan.clone());
            }
            request.probes.push((tag, probe.measure.clone()));
        }
        Call::Survey { request }
    }
}
