//! Keeps `--create` from adding a renamed column beside its old name, which would keep outdated values.
//!
//! A table that has lost a followed column and gained another is paused until B has had the same migration. A central
//! table is exempt, because other sites may still fill the old column.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::saved::SavedState;
use crate::endpoint::Endpoint;
use crate::guard::pause::Pauses;
use crate::pair::Pair;
use crate::record::keep::{as_text, parse};

const KIND: &str = "columns";

pub(super) fn record(b: &mut dyn Endpoint, pairs: &[Pair], saved: &mut SavedState) -> Result<()> {
    if b.site().is_some() {
        return Ok(());
    }
    let known = saved.entries(b, KIND)?;
    let mut entries = Vec::new();
    for pair in pairs {
        let columns = as_text(&Vec::from_iter(pair.plan_b().columns.iter().map(|it| &it.name)))?;
        if known.get(pair.name()) != Some(&columns) {
            entries.push((saved.entry_name(KIND, pair.name()), Some(columns)));
        }
    }
    saved.write(b, &entries)
}

pub(super) fn pause(
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    saved: &SavedState,
    pauses: &mut Pauses,
) -> Result<()> {
    let known = saved.entries(b, KIND)?;
    for pair in pairs.iter().filter(|pair| !pair.agreement.only_a.is_empty()) {
        let Some(followed) = known.get(pair.name()) else { continue };
        let mut lost: Vec<String> = parse(followed)?;
        lost.retain(|name| pair.agreement.only_b.contains(name));
        if !lost.is_empty() {
            let what = format!(
                "{} in A has lost the column {} and gained {}, so B would keep outdated values",
                pair.name(),
                lost.join(", "),
                pair.agreement.only_a.join(", ")
            );
            let hint = "rename or drop the old column in B too; the table then resumes";
            pauses.refuse(pair.name(), Error::invalid(codes::COLUMNS_DIFFER, what).hint(hint))?;
        }
    }
    Ok(())
}
