//! Shows each round to `tests/logs`, which compares B with that round's snapshot. See [`test_hooks`](syncline_base::test_hooks).

use serde_json::{Map, Value as Json, json};
use syncline_base::change::Value;
use syncline_base::error::Result;
use syncline_base::test_hooks::pause_with;

use crate::endpoint::watch::Followed;
use crate::endpoint::{Endpoint, Key, Range, Type, canon};

/// Hands every row of the open snapshot to the test.
pub(super) fn snapshot<'a>(
    source: &mut dyn Endpoint,
    tables: impl Iterator<Item = &'a Followed>,
) -> Result<()> {
    let mut snapshot = Map::new();
    for Followed { table, plan, .. } in tables {
        let mut rows = Vec::new();
        source.read(plan, &[Range::ALL], &mut |_, row| {
            rows.push(to_json(canon::decode_row(row, plan.columns.len())?));
            Ok(())
        })?;
        let columns: Vec<&str> = plan.columns.iter().map(|column| column.name.as_str()).collect();
        let decimals: Vec<bool> = (plan.columns.iter())
            .map(|column| {
                matches!(
                    column.agreed,
                    Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. }
                )
            })
            .collect();
        let content = json!({
            "columns": columns, "decimals": decimals, "key": plan.key, "filter": plan.filter, "rows": rows,
        });
        snapshot.insert(table.name.clone(), content);
    }
    pause_with("read", &Json::from(snapshot));
    Ok(())
}

/// Reports a written round: the last settled key of each table that is still under comparison, and the tables of which
/// the round compared a slice.
pub(super) fn confirmed(cursors: Vec<(String, Option<Key>)>, compared: Vec<String>) {
    let values = |key: Key| canon::decode_key(&key).ok().map(to_json);
    let cursors: Map<String, Json> =
        cursors.into_iter().map(|(table, key)| (table, key.and_then(values).into())).collect();
    pause_with("confirmed", &json!({ "cursors": cursors, "compared": Json::from(compared) }));
}

fn to_json(values: Vec<Value>) -> Json {
    let convert = |value| match value {
        Value::Null => Json::Null,
        Value::Integer(integer) => Json::from(integer),
        Value::Real(real) => Json::from(real),
        Value::Text(text) => Json::from(text),
        Value::Blob(bytes) => Json::from(bytes),
    };
    values.into_iter().map(convert).collect()
}
