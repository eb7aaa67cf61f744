//! Protects B's rows when B's primary key no longer identifies the rows of A, as after A has widened its key.
//!
//! Rows are then matched by all their values, so a changed row is deleted and inserted again. Another row of A can
//! take its key in between, and B would lose a row that A still has.

use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::sort::sorted;
use crate::endpoint::{Endpoint, Plan, Range, Sink, canon};

use crate::job::TableJob;
use crate::pair::Pair;
use crate::sides::Sides;

/// The positions of B's key in the plan, if that key is synced and lacks a column of A's key.
pub(crate) fn outgrown_key(pair: &Pair) -> Option<Vec<usize>> {
    let position = |name: &String| pair.plan_b().columns.iter().position(|it| it.name == *name);
    let key: Vec<usize> = pair.b.key.iter().map(position).collect::<Option<_>>()?;
    let plan = pair.plan_a();
    let is_in_key = |name: &String| key.iter().any(|at| plan.columns[*at].name == *name);
    (plan.is_multiset() && !key.is_empty() && !pair.a.key.iter().all(is_in_key)).then_some(key)
}

/// The refusal, if the round would replace rows under such a key. The caller has found rows to delete.
///
/// A sync without a site may use a narrower key on purpose, so it is refused only if rows of A share that key.
pub(crate) fn displaced_rows(sides: &mut Sides<'_>, job: &TableJob<'_>) -> Result<Option<Error>> {
    let pair = job.pair;
    let Some(key) = outgrown_key(pair).filter(|_| job.work.counts.only_in_a > 0) else {
        return Ok(None);
    };
    let site = sides.b.site().map(|site| format!("{}, ", site.column));
    if site.is_none() && !has_duplicates(sides.a, pair.plan_a(), &key)? {
        return Ok(None);
    }
    let site = site.unwrap_or_default();
    let (of_a, of_b) = (pair.a.key.join(", "), pair.b.key.join(", "));
    let message = format!(
        "{} has the key ({of_a}) in A but ({site}{of_b}) in B, so B could lose rows that A still has",
        pair.name()
    );
    let hint = change_key_hint(&format!("{site}{of_a}"));
    Ok(Some(Error::invalid(codes::KEYS_DIFFER, message).hint(hint)))
}

pub(crate) fn change_key_hint(key: &str) -> String {
    format!("fill any new key columns in B's rows, and then change B's primary key to ({key})")
}

/// Whether two rows have equal values, none of them NULL, at these positions.
fn has_duplicates(a: &mut dyn Endpoint, plan: &Plan, key: &[usize]) -> Result<bool> {
    let read = |sink: &mut Sink<'_>| {
        a.read(plan, &[Range::ALL], &mut |_, row| {
            let values = plan.values(row)?;
            if key.iter().any(|at| values[*at] == Value::Null) {
                return Ok(());
            }
            sink(&canon::encode_key(key.iter().map(|at| values[*at].as_ref())), &[])
        })
    };
    let columns = key.iter().map(|at| plan.columns[*at].clone()).collect();
    let by_key = Plan { columns, key: key.len(), ..plan.clone() };
    let (mut previous, mut found) = (Vec::new(), false);
    sorted(&by_key, &[Range::ALL], read, &mut |key, _| {
        found |= previous == key;
        key.clone_into(&mut previous);
        Ok(())
    })?;
    Ok(found)
}
