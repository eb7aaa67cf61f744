//! The output of `--json`.

use serde::Serialize;

#[derive(Serialize)]
struct TypedLine<'a, T> {
    r#type: &'a str,
    database: &'a str,
    #[serde(flatten)]
    object: T,
}

/// One line: the members of `object`, with `type` and `database`.
pub(crate) fn json_line(kind: &str, database: &str, object: impl Serialize) -> String {
    let line = TypedLine { r#type: kind, database, object };
    serde_json::to_string(&line).expect("a node's answer is a JSON object") + "\n"
}
