//! Answers surveys, and remembers their plans so that clients need not send them in every round.
//!
//! A plan is only a question. It is authorized and checked against the catalogue whenever it is used, so all clients
//! share one cache, and a thousand sites with the same schema need the memory of one.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use syncline_base::error::Result;
use syncline_sync::endpoint::survey::Measure;
use syncline_sync::endpoint::wire::Call;
use syncline_sync::endpoint::wire::unchanged::{MAX_PROBES, SurveyRequest, tag};
use syncline_sync::endpoint::{Endpoint, Plan, Probe, Summary};

use super::access::authorize_call;
use super::context::SessionContext;
use super::decode::malformed;
use super::served::check_call;

/// The size of all cached plans as JSON. A full cache is emptied.
const MAX_BYTES: usize = 4 << 20;
/// Larger plans are not cached.
const MAX_PLAN_BYTES: usize = 64 << 10;

static PLANS: Mutex<PlanCache> = Mutex::new(PlanCache { by_tag: BTreeMap::new(), bytes: 0 });

struct PlanCache {
    by_tag: BTreeMap<String, Arc<Plan>>,
    bytes: usize,
}

impl PlanCache {
    fn insert(&mut self, tag: &str, plan: &Arc<Plan>) {
        if self.by_tag.contains_key(tag) {
            return;
        }
        let bytes = serde_json::to_vec(&**plan).expect("a plan can be written").len();
        if bytes > MAX_PLAN_BYTES {
            return;
        }
        if self.bytes + bytes > MAX_BYTES {
            self.by_tag.clear();
            self.bytes = 0;
        }
        self.by_tag.insert(tag.to_owned(), plan.clone());
        self.bytes += bytes;
    }
}

/// Returns `None` if a plan is unknown. The client then sends all plans.
pub(super) fn answer(
    endpoint: &mut dyn Endpoint,
    context: &mut SessionContext,
    request: SurveyRequest,
) -> Result<Option<Vec<Summary>>> {
    let SurveyRequest { plans, probes } = request;
    let lists = probes.iter().filter(|(_, measure)| matches!(measure, Measure::List(_))).count();
    if probes.len() > MAX_PROBES || plans.len() > probes.len() || lists > 1 {
        return Err(malformed());
    }
    let Some(plans) = resolve(plans, &probes) else { return Ok(None) };
    for plan in plans.values() {
        // A probe needs the same rights as any other read of its plan.
        let read = Call::Read { plan: (**plan).clone() };
        authorize_call(context, &read)?;
        check_call(endpoint, context, &read)?;
    }
    let probes: Vec<Probe<'_>> =
        probes.into_iter().map(|(tag, measure)| Probe { plan: &plans[&tag], measure }).collect();
    if !probes.iter().all(is_well_formed) {
        return Err(malformed());
    }
    endpoint.survey(&probes).map(Some)
}

fn resolve(sent: Vec<Plan>, probes: &[(String, Measure)]) -> Option<HashMap<String, Arc<Plan>>> {
    let mut plans: HashMap<_, _> =
        sent.into_iter().map(|plan| (tag(&plan), Arc::new(plan))).collect();
    let mut cache = PLANS.lock().expect("no panic inside");
    for (tag, _) in probes {
        match plans.get(tag) {
            Some(plan) => cache.insert(tag, plan),
            None => _ = plans.insert(tag.clone(), cache.by_tag.get(tag)?.clone()),
        }
    }
    Some(plans)
}

fn is_well_formed(Probe { plan, measure }: &Probe<'_>) -> bool {
    let columns = plan.columns.len();
    plan.key <= columns && plan.version.map_or(!measure.needs_version(), |place| place < columns)
}
