//! Rewrites a pipeline's response, local or from the writer, for the protocol's other forms.

use hyper::StatusCode;
use hyper::http::response::Parts;
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::buffers::Buffers;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::json::Json;
use crate::http::headers::RECEIPT;
use crate::http::reply::{ApiResult, Body, Response};

#[derive(Deserialize)]
pub(super) struct PipelineResponse<'a> {
    #[serde(borrow)]
    baton: Option<&'a RawValue>,
    #[serde(borrow)]
    base_url: Option<&'a RawValue>,
    #[serde(borrow)]
    results: Vec<Relayed<'a>>,
}

/// One result of a pipeline.
#[derive(Deserialize)]
pub(super) struct Relayed<'a> {
    #[serde(borrow, default)]
    pub response: Option<&'a RawValue>,
    #[serde(borrow, default)]
    pub error: Option<&'a RawValue>,
}

/// The response to `execute` or `batch`.
#[derive(Deserialize)]
pub(super) struct WithResult<T> {
    pub result: T,
}

#[derive(Deserialize)]
struct RawSteps<'a> {
    #[serde(borrow)]
    step_results: Vec<Option<RawStep<'a>>>,
    #[serde(borrow)]
    step_errors: Vec<Option<&'a RawValue>>,
}

#[derive(Deserialize)]
struct RawStep<'a> {
    #[serde(borrow)]
    cols: &'a RawValue,
    #[serde(borrow)]
    rows: Vec<&'a RawValue>,
    #[serde(borrow)]
    affected_row_count: &'a RawValue,
    #[serde(borrow)]
    last_insert_rowid: Option<&'a RawValue>,
}

/// A value as it came, or null.
pub(super) fn or_null(value: Option<&RawValue>) -> &str {
    value.map_or("null", RawValue::get)
}

/// All lines of the response that a pipeline of one batch gave.
pub(super) fn lines(answer: &[u8], last_line: &str, buffers: &Buffers) -> Result<Json> {
    let answered: PipelineResponse<'_> = parse(answer)?;
    let mut out = Json::counted(buffers);
    out.raw(r#"{"baton":"#).raw(or_null(answered.baton));
    out.raw(r#","base_url":"#).raw(or_null(answered.base_url)).raw("}\n");
    answered.first()?.lines(&mut out)?;
    out.raw(last_line);
    Ok(out)
}

/// Replaces the body of a pipeline's successful response with what `write` makes of it; the headers stay.
pub(super) fn rewrite(
    response: Response,
    write: impl FnOnce(&[u8], &mut Parts) -> Result<Json>,
) -> ApiResult {
    if response.status() != StatusCode::OK {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let Body::Full(Some(bytes)) = body else { return Err(malformed_response("it is empty")) };
    let json = write(&bytes, &mut head)?;
    drop(bytes);
    let bytes = json.finish(head.headers.contains_key(RECEIPT))?;
    Ok(Response::from_parts(head, Body::Full(Some(bytes))))
}

impl<'a> PipelineResponse<'a> {
    pub fn first(&self) -> Result<&Relayed<'a>> {
        self.results.first().ok_or_else(|| malformed_response("it has no result"))
    }
}

impl<'a> Relayed<'a> {
    /// The response, or else the error, as JSON text.
    pub fn outcome(&self) -> Result<Result<&'a str, &'a str>> {
        let outcome = self.response.map(|r| Ok(r.get())).or(self.error.map(|e| Err(e.get())));
        outcome.ok_or_else(|| malformed_response("it says nothing"))
    }

    /// Writes the lines of a batch's result.
    pub fn lines(&self, out: &mut Json) -> Result<()> {
        if let Some(error) = self.error {
            out.raw(r#"{"type":"error","error":"#).raw(error.get()).raw("}\n");
        }
        let Some(response) = self.response else { return Ok(()) };
        let WithResult::<RawSteps<'_>> { result } = parse(response.get().as_bytes())?;
        for (i, (result, error)) in result.step_results.iter().zip(&result.step_errors).enumerate()
        {
            step(out, i, result.as_ref(), *error);
        }
        Ok(())
    }
}

pub(super) fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| malformed_response(&error.to_string()))
}

fn step(out: &mut Json, i: usize, result: Option<&RawStep<'_>>, error: Option<&RawValue>) {
    if let Some(result) = result {
        out.raw(r#"{"type":"step_begin","step":"#).put(&i);
        out.raw(r#","cols":"#).raw(result.cols.get()).raw("}\n");
        for row in &result.rows {
            out.raw(r#"{"type":"row","row":"#).raw(row.get()).raw("}\n");
        }
        out.raw(r#"{"type":"step_end","affected_row_count":"#).raw(result.affected_row_count.get());
        out.raw(r#","last_insert_rowid":"#).raw(or_null(result.last_insert_rowid)).raw("}\n");
    } else if let Some(error) = error {
        out.raw(r#"{"type":"step_error","step":"#).put(&i);
        out.raw(r#","error":"#).raw(error.get()).raw("}\n");
    }
}

/// A bug, here or at a writer that is another program.
pub(super) fn malformed_response(what: &str) -> Error {
    Error::new(
        Kind::Unknown,
        codes::OUTCOME_UNKNOWN,
        format!("the response to the batch is invalid: {what}"),
    )
    .hint("is the writer a Syncline node of the same version?")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(answer: &str) -> String {
        let last = super::super::lines::last_line(&Default::default());
        let lines = lines(answer.as_bytes(), last, &Buffers::default()).unwrap();
        String::from_utf8(lines.bytes).unwrap()
    }

    /// Clients count on a line for each step that ran, none for a skipped one, and the same end.
    #[test]
    fn each_step_that_ran_has_its_lines() {
        let answer = concat!(
            r#"{"baton":"b1","base_url":null,"results":[{"type":"ok","response":{"type":"batch","#,
            r#""result":{"step_results":[{"cols":[{"name":"n"}],"rows":[[{"type":"null"}]],"#,
            r#""affected_row_count":0,"last_insert_rowid":null,"rows_read":2},null,null],"#,
            r#""step_errors":[null,null,{"message":"m","code":"C"}]}}}]}"#,
        );
        let expected = concat!(
            "{\"baton\":\"b1\",\"base_url\":null}\n",
            "{\"type\":\"step_begin\",\"step\":0,\"cols\":[{\"name\":\"n\"}]}\n",
            "{\"type\":\"row\",\"row\":[{\"type\":\"null\"}]}\n",
            "{\"type\":\"step_end\",\"affected_row_count\":0,\"last_insert_rowid\":null}\n",
            "{\"type\":\"step_error\",\"step\":2,\"error\":{\"message\":\"m\",\"code\":\"C\"}}\n",
            "{\"type\":\"replication_index\",\"replication_index\":null}\n",
        );
        assert_eq!(written(answer), expected);
    }

    #[test]
    fn an_error_of_the_whole_batch_is_one_line() {
        let answer =
            r#"{"baton":null,"base_url":null,"results":[{"type":"error","error":{"code":"C"}}]}"#;
        let text = written(answer);
        assert_eq!(text.lines().nth(1), Some(r#"{"type":"error","error":{"code":"C"}}"#));
        assert_eq!(text.lines().count(), 3);
    }
}
