//! Reads all values of one column, for decisions that depend on them.

use syncline_base::change::Value;
use syncline_base::error::{Kind, Result};

use super::{Endpoint, Plan, Range};

/// Passes the texts of a plan for one column. Its filter only saves work, since a gateway may refuse it. Returns false if
/// the user may not read the column.
pub(crate) fn each_text(
    end: &mut dyn Endpoint,
    mut plan: Plan,
    mut then: impl FnMut(&str),
) -> Result<bool> {
    loop {
        let read = end.read(&plan, &[Range::ALL], &mut |_, row| {
            if let [Value::Text(text)] = &plan.values(row)?[..] {
                then(text);
            }
            Ok(())
        });
        match read {
            Err(error) if error.kind() == Kind::Forbidden && plan.filter.take().is_some() => {}
            Err(error) if error.kind() == Kind::Forbidden => return Ok(false),
            read => return read.map(|()| true),
        }
    }
}
