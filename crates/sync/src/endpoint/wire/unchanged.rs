//! Names what the other side already has by a hash, instead of sending it again.
//!
//! The gateway reads the catalogue and the state from the database for every request, and only omits the result if its
//! hash equals the client's. So a migration or a restore of the database is noticed in the next round.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use syncline_base::change::hex;

use super::super::survey::Measure;
use super::super::{Plan, Skipped, Table};

/// A hash of a value's JSON. It is cryptographic, because a gateway's clients share the plans that it remembers.
pub fn tag(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("our values can be written");
    hex::text(&Sha256::digest(json)[..12])
}

/// The tables without their sizes, and the objects that cannot be compared.
pub type Catalogue = (Vec<Table>, Vec<Skipped>);

/// The response to `Call::CatalogueIfChanged`.
#[derive(Serialize, Deserialize)]
pub struct CatalogueUpdate {
    pub(crate) tag: String,
    pub(crate) changed: Option<Catalogue>,
    /// Each table's estimated rows and bytes, which change much more often than its definition.
    pub(crate) sizes: Vec<(Option<u64>, Option<u64>)>,
}

impl CatalogueUpdate {
    pub fn new(mut catalogue: Catalogue, known: &str) -> CatalogueUpdate {
        let sizes =
            catalogue.0.iter_mut().map(|table| (table.rows.take(), table.bytes.take())).collect();
        let tag = tag(&catalogue);
        CatalogueUpdate { changed: (tag != known).then_some(catalogue), tag, sizes }
    }
}

/// The most probes in one request.
pub const MAX_PROBES: usize = 1_000;

/// The probes of `Call::Survey`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SurveyRequest {
    /// The plans that the client has not sent before.
    pub plans: Vec<Plan>,
    /// Each probe names its plan by the plan's tag.
    pub probes: Vec<(String, Measure)>,
}
