//! Pipelines and other requests that carry SQL, to a [`ServedWriter`].

use serde_json::{Value as Json, json};

use super::http::{Answer, ServedWriter, send};

impl ServedWriter {
    /// Posts JSON.
    pub async fn post(&self, path: &str, headers: &str, body: &Json) -> Answer {
        self.post_as("localhost", path, headers, body).await
    }

    /// The same to the node by another name.
    pub async fn post_as(&self, host: &str, path: &str, headers: &str, body: &Json) -> Answer {
        let head = format!("POST {path} HTTP/1.1\nhost: {host}\n{headers}");
        send(&self.running.client, &head, body.to_string().as_bytes()).await
    }

    /// A pipeline of the stream that `baton` names, or of a new one.
    pub async fn pipeline(&self, baton: Option<&str>, requests: Json) -> Answer {
        self.post("/v2/pipeline", "", &json!({"baton": baton, "requests": requests})).await
    }

    /// The results of a pipeline of a new stream.
    pub async fn results(&self, requests: Json) -> Json {
        let answer = self.pipeline(None, requests).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.json()["results"].clone()
    }

    /// Runs one statement on a stream of its own: its result, or the error's code.
    pub async fn execute(&self, stmt: Json) -> Result<Json, String> {
        let requests = json!([{"type": "execute", "stmt": stmt}, {"type": "close"}]);
        taken_apart(&self.results(requests).await[0])
    }

    /// Runs SQL that does not fail: its result.
    pub async fn run(&self, sql: &str) -> Json {
        self.execute(json!({"sql": sql})).await.unwrap_or_else(|code| panic!("{sql}: {code}"))
    }

    /// The only value of a query's only row.
    pub async fn value(&self, sql: &str) -> Json {
        self.run(sql).await["rows"][0][0]["value"].clone()
    }
}

/// A request that runs one statement.
pub fn execute(sql: &str) -> Json {
    json!({"type": "execute", "stmt": {"sql": sql}})
}

/// What one request gave: its result, or the error's code.
pub fn taken_apart(result: &Json) -> Result<Json, String> {
    match result["type"].as_str() {
        Some("ok") => Ok(result["response"]["result"].clone()),
        _ => Err(result["error"]["code"].as_str().unwrap_or_else(|| panic!("{result}")).into()),
    }
}

/// The baton of an answer that has one.
pub fn baton(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()["baton"].as_str().expect("an open stream").to_owned()
}

/// What the request `i` gave, which has not failed.
pub fn result(answer: &Answer, i: usize) -> Json {
    let result = answer.json()["results"][i].clone();
    taken_apart(&result).unwrap_or_else(|_| panic!("{result}"))
}

/// The code of the error of the request `i`.
pub fn error_code(answer: &Answer, i: usize) -> String {
    taken_apart(&answer.json()["results"][i]).err().unwrap_or("none".to_owned())
}

/// The values of a result's first row, without their types.
pub fn row(result: &Json) -> Vec<Json> {
    let values = result["rows"][0].as_array().into_iter().flatten();
    values.map(|v| v.get("value").or(v.get("base64")).cloned().unwrap_or(Json::Null)).collect()
}
