//! A transaction in one request: all of it happens, or nothing.
//!
//! ```text
//! before …          outside of the transaction (PRAGMAs)
//! BEGIN IMMEDIATE
//! first             known last; decides whether the rest may happen
//! statements …      each only if the one before it went well
//! COMMIT            the same
//! ROLLBACK          if a transaction is still open
//! ```
//!
//! Written as JSON while its rows come in: a tree of millions of values would cost more than running them.
//!
//! A node parses `"plain_args":[7]` several times as fast as `"args":[{"type":"integer","value":"7"}]`.

use core::fmt::NumBuffer;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::change::ValueRef;

use super::{Client, Result, SqlError};

/// About how many bytes its type adds to a value.
const TYPE_BYTES: usize = 28;

/// Arguments of one statement, as the protocol writes them.
#[derive(Debug, Default)]
pub struct Arguments(String);

impl Arguments {
    /// Adds a value. The protocol has no number for what is not finite: the caller writes that into the SQL.
    pub fn push(&mut self, value: ValueRef<'_>) {
        let out = &mut self.0;
        if !out.is_empty() {
            out.push(',');
        }
        match value {
            ValueRef::Null => out.push_str(r#"{"type":"null"}"#),
            ValueRef::Integer(n) => {
                let _ = write!(out, r#"{{"type":"integer","value":"{n}"}}"#);
            }
            ValueRef::Real(x) => {
                let _ = write!(out, r#"{{"type":"float","value":{x:?}}}"#);
            }
            ValueRef::Text(text) => {
                out.push_str(r#"{"type":"text","value":"#);
                push_string(out, text);
                out.push('}');
            }
            ValueRef::Blob(bytes) => {
                out.push_str(r#"{"type":"blob","base64":""#);
                STANDARD_NO_PAD.encode_string(bytes, out);
                out.push_str("\"}");
            }
        }
    }

    /// Adds those of another.
    pub fn append(&mut self, other: &Arguments) {
        if !self.0.is_empty() && !other.0.is_empty() {
            self.0.push(',');
        }
        self.0.push_str(&other.0);
    }

    /// Bytes so far.
    pub(crate) fn size(&self) -> usize {
        self.0.len()
    }
}

/// Arguments of one statement as plain JSON values. Only blobs and very large reals have their type.
#[derive(Debug, Default)]
pub struct PlainArguments {
    json: Arguments,
    count: usize,
}

impl PlainArguments {
    /// Adds a value, which must be finite.
    pub fn push(&mut self, value: ValueRef<'_>) {
        let out = &mut self.json.0;
        // A node could not tell such a real from an integer that has too many digits.
        let is_large = matches!(value, ValueRef::Real(x) if x.abs() >= i64::MAX as f64);
        if self.count > 0 && !is_large && !matches!(value, ValueRef::Blob(_)) {
            out.push(',');
        }
        match value {
            ValueRef::Null => out.push_str("null"),
            ValueRef::Integer(n) => out.push_str(n.format_into(&mut NumBuffer::new())),
            // This format always has a point or an exponent.
            ValueRef::Real(x) if !is_large => write!(out, "{x:?}").expect("it is a string"),
            ValueRef::Text(text) => push_string(out, text),
            ValueRef::Real(_) | ValueRef::Blob(_) => self.json.push(value),
        }
        self.count += 1;
    }

    /// About how many bytes they would take with types.
    pub fn size(&self) -> usize {
        self.json.size() + self.count * TYPE_BYTES
    }
}

/// Adds the type to one value of [`PlainArguments`].
fn with_type(plain: &str) -> Arguments {
    Arguments(match plain.as_bytes()[0] {
        b'{' => plain.to_owned(),
        b'n' => r#"{"type":"null"}"#.to_owned(),
        b'"' => format!(r#"{{"type":"text","value":{plain}}}"#),
        _ if plain.contains(['.', 'e']) => format!(r#"{{"type":"float","value":{plain}}}"#),
        _ => format!(r#"{{"type":"integer","value":"{plain}"}}"#),
    })
}

fn push_string(out: &mut String, text: &str) {
    let plain = |byte: u8| byte >= 0x20 && byte != b'"' && byte != b'\\';
    if text.bytes().all(plain) {
        out.push('"');
        out.push_str(text);
        out.push('"');
    } else {
        out.push_str(&serde_json::to_string(text).expect("it is a string"));
    }
}

/// A transaction that is being written.
#[derive(Debug)]
pub struct Transaction {
    before: Vec<&'static str>,
    /// Where each statement begins in the JSON.
    starts: Vec<usize>,
    json: String,
    /// How many of its arguments are plain.
    plain_count: usize,
}

/// Why a transaction did not happen.
#[derive(Debug)]
pub struct StepError {
    /// Which of its statements failed; none if it was its first one, or BEGIN or COMMIT.
    pub statement: Option<usize>,
    /// Whether it was the first one.
    pub first: bool,
    /// What SQLite says.
    pub error: SqlError,
}

impl Transaction {
    /// An empty one; `before` runs outside of it.
    pub fn new(before: &[&'static str]) -> Transaction {
        Transaction {
            before: before.to_vec(),
            starts: Vec::new(),
            json: String::new(),
            plain_count: 0,
        }
    }

    /// Adds a statement.
    pub fn push(&mut self, sql: &str, arguments: &Arguments) {
        self.push_as(sql, "args", arguments);
    }

    pub fn push_plain(&mut self, sql: &str, arguments: &PlainArguments) {
        self.plain_count += arguments.count;
        self.push_as(sql, "plain_args", &arguments.json);
    }

    fn push_as(&mut self, sql: &str, field: &str, arguments: &Arguments) {
        let after = self.head() + self.len() - 1;
        self.starts.push(self.json.len());
        push_step(&mut self.json, &after_ok(after), sql, Some((field, arguments)));
    }

    /// A copy with only the statements before `n`. All its arguments have types.
    pub fn up_to(&self, n: usize) -> Transaction {
        if self.plain_count == 0 {
            let json = self.json[..self.starts[n]].to_owned();
            return Transaction {
                starts: self.starts[..n].to_vec(),
                json,
                ..Transaction::new(&self.before)
            };
        }
        let mut copy = Transaction::new(&self.before);
        for index in 0..n {
            let (sql, each) = self.statement(index).expect("it has so many statements");
            let mut arguments = Arguments::default();
            for one in &each {
                arguments.append(one);
            }
            copy.push(&sql, &arguments);
        }
        copy
    }

    /// The SQL of its statement `n`, and its arguments one by one.
    pub fn statement(&self, n: usize) -> Option<(String, Vec<Arguments>)> {
        #[derive(Deserialize)]
        struct EncodedStep {
            stmt: EncodedStmt,
        }
        #[derive(Deserialize)]
        struct EncodedStmt {
            sql: String,
            #[serde(default)]
            args: Vec<Box<RawValue>>,
            #[serde(default)]
            plain_args: Vec<Box<RawValue>>,
        }
        let end = self.starts.get(n + 1).copied().unwrap_or(self.json.len());
        let step = self.json.get(*self.starts.get(n)?..end)?.trim_end_matches(',');
        let EncodedStep { stmt } = serde_json::from_str(step).ok()?;
        let args = stmt.args.iter().map(|arg| Arguments(arg.get().to_owned()));
        let plain = stmt.plain_args.iter().map(|arg| with_type(arg.get()));
        Some((stmt.sql, args.chain(plain).collect()))
    }

    /// How many statements it has, without `first`.
    pub(crate) fn len(&self) -> usize {
        self.starts.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// About how large its request will be, if all arguments are sent with types.
    pub fn size(&self) -> usize {
        self.json.len() + self.plain_count * TYPE_BYTES
    }

    /// Steps in front of the statements.
    fn head(&self) -> usize {
        self.before.len() + 2
    }

    /// The request's body.
    pub(crate) fn body(&self, first: &str, arguments: &Arguments) -> String {
        let mut out = String::with_capacity(self.json.len() + 1024);
        out.push_str(r#"{"requests":[{"type":"batch","batch":{"steps":["#);
        for sql in &self.before {
            push_step(&mut out, "", sql, None);
        }
        push_step(&mut out, "", "BEGIN IMMEDIATE", None);
        push_step(&mut out, &after_ok(self.head() - 2), first, Some(("args", arguments)));
        out.push_str(&self.json);
        push_step(&mut out, &after_ok(self.head() + self.len() - 1), "COMMIT", None);
        let open = r#""condition":{"type":"not","cond":{"type":"is_autocommit"}},"#;
        push_step(&mut out, open, "ROLLBACK", None);
        out.pop();
        out.push_str(r#"]}},{"type":"close"}]}"#);
        out
    }

    fn failed(&self, step: usize, error: SqlError) -> StepError {
        let statement = step.checked_sub(self.head()).filter(|n| *n < self.len());
        StepError { statement, first: step + 1 == self.head(), error }
    }
}

fn after_ok(step: usize) -> String {
    format!(r#""condition":{{"type":"ok","step":{step}}},"#)
}

/// `arguments` come with the name of their field.
fn push_step(out: &mut String, condition: &str, sql: &str, arguments: Option<(&str, &Arguments)>) {
    out.push('{');
    out.push_str(condition);
    out.push_str(r#""stmt":{"want_rows":false,"sql":"#);
    push_string(out, sql);
    if let Some((field, Arguments(json))) = arguments
        && !json.is_empty()
    {
        write!(out, r#","{field}":[{json}]"#).expect("it is a string");
    }
    out.push_str("}},");
}

#[derive(Deserialize)]
struct BatchReply {
    results: Vec<BatchOutcome>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum BatchOutcome {
    Ok { response: BatchResponse },
    Error { error: SqlError },
}

#[derive(Deserialize)]
struct BatchResponse {
    #[serde(default)]
    result: StepErrors,
}

#[derive(Deserialize, Default)]
struct StepErrors {
    step_errors: Vec<Option<SqlError>>,
}

impl Client {
    /// Runs a transaction. The outer failure is the node's, the inner one a statement's: then nothing happened.
    pub async fn transact(
        &self,
        transaction: &Transaction,
        first: &str,
        arguments: &Arguments,
    ) -> Result<std::result::Result<(), StepError>> {
        let url = format!("{}/v2/pipeline", self.endpoint().sql());
        let body = transaction.body(first, arguments);
        let answer: BatchReply = self.send(hyper::Method::POST, &url, body).await?;
        match answer.results.into_iter().next() {
            Some(BatchOutcome::Ok { response }) => {
                let errors = response.result.step_errors.into_iter().enumerate();
                let first = errors.filter_map(|(step, error)| Some((step, error?))).next();
                Ok(first.map_or(Ok(()), |(step, error)| Err(transaction.failed(step, error))))
            }
            Some(BatchOutcome::Error { error }) => {
                Ok(Err(StepError { statement: None, first: false, error }))
            }
            None => Err(super::Failure::Strange {
                url,
                status: 200,
                start: "a pipeline without results".into(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value as Json, json};

    #[test]
    fn plain_arguments_get_their_types_when_they_are_sent_again() {
        use ValueRef::*;
        let mut plain = PlainArguments::default();
        let mut typed = Arguments::default();
        for value in [
            Null,
            Integer(i64::MIN),
            Real(1.0),
            Real(1e16),
            Text("7"),
            Text("a\"\0é"),
            Blob(&[0, 255]),
            Real(i64::MIN as f64),
        ] {
            plain.push(value);
            typed.push(value);
        }
        let mut transaction = Transaction::new(&[]);
        transaction.push_plain("INSERT", &plain);
        let statement = |transaction: &Transaction, step: usize| {
            let body: Json = serde_json::from_str(&transaction.body("GUARD", &typed)).unwrap();
            body["requests"][0]["batch"]["steps"][step]["stmt"].clone()
        };
        let with_types = &statement(&transaction, 1)["args"];
        assert_eq!(
            statement(&transaction, 2)["plain_args"],
            json!([null, i64::MIN, 1.0, 1e16, "7", "a\"\0é", with_types[6], with_types[7]])
        );
        assert_eq!(&statement(&transaction.up_to(1), 2)["args"], with_types);
    }

    #[test]
    fn a_body_is_json_in_which_each_step_waits_for_the_one_before() {
        let mut arguments = Arguments::default();
        for value in [
            ValueRef::Null,
            ValueRef::Integer(i64::MIN),
            ValueRef::Real(1e300),
            ValueRef::Text("a\"\n\u{0}ö"),
            ValueRef::Blob(&[0, 255]),
        ] {
            arguments.push(value);
        }
        let mut transaction = Transaction::new(&["PRAGMA x"]);
        transaction.push("INSERT \"t\"", &arguments);
        transaction.push("DELETE", &Arguments::default());
        let body: Json =
            serde_json::from_str(&transaction.body("GUARD", &Arguments::default())).unwrap();
        let steps = body["requests"][0]["batch"]["steps"].as_array().unwrap();
        let sql: Vec<&str> = steps.iter().map(|s| s["stmt"]["sql"].as_str().unwrap()).collect();
        let expected = [
            "PRAGMA x",
            "BEGIN IMMEDIATE",
            "GUARD",
            "INSERT \"t\"",
            "DELETE",
            "COMMIT",
            "ROLLBACK",
        ];
        assert_eq!(sql, expected);
        for (step, after) in [(2, 1), (3, 2), (4, 3), (5, 4)] {
            assert_eq!(steps[step]["condition"], json!({"type": "ok", "step": after}));
        }
        assert_eq!(
            steps[3]["stmt"]["args"],
            json!([
                {"type": "null"},
                {"type": "integer", "value": "-9223372036854775808"},
                {"type": "float", "value": 1e300},
                {"type": "text", "value": "a\"\n\u{0}ö"},
                {"type": "blob", "base64": "AP8"},
            ])
        );
    }

    #[test]
    fn a_failed_step_is_named_by_its_statement() {
        let mut transaction = Transaction::new(&["PRAGMA x"]);
        transaction.push("a", &Arguments::default());
        let error = || SqlError {
            code: "C".into(),
            extended_code: None,
            message: String::new(),
            hint: None,
        };
        let at = |step| {
            let failed = transaction.failed(step, error());
            (failed.statement, failed.first)
        };
        assert_eq!(at(1), (None, false));
        assert_eq!(at(2), (None, true));
        assert_eq!(at(3), (Some(0), false));
        assert_eq!(at(4), (None, false));
    }
}
