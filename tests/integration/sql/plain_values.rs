//! `Syncline-Values: plain`, at a leader and through a follower.

use std::io::Write;
use std::net::TcpStream;

use serde_json::{Value as Json, json};

use crate::support::peers::{Peer, Site};
use crate::support::process::answer;

const VALUES: &str = "-9223372036854775808, 2.0, 'é', NULL, x'0001', ?, -9e999";
const PLAIN: &str =
    r#"[-9223372036854775808,2.0,"é",null,{"type":"blob","base64":"AAE"},1e999,-1e999]"#;

fn post(node: &Peer, path: &str, form: &str, body: &Json) -> String {
    let body = body.to_string();
    let mut stream = TcpStream::connect(node.listen).unwrap();
    let head = format!("POST {path} HTTP/1.0\r\nhost: localhost\r\nsyncline-values: {form}");
    write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    answer(stream).unwrap().1
}

#[test]
fn rows_keep_every_value_with_infinities() {
    let site = Site::new();
    let leader = site.leader("");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    let statements =
        [format!("SELECT {VALUES}"), format!("INSERT INTO t (v) VALUES (1) RETURNING {VALUES}")];
    for (node, sql) in [&leader, &follower]
        .into_iter()
        .flat_map(|node| statements.iter().map(move |sql| (node, sql)))
    {
        let statement = json!({"sql": sql, "args": [{"type": "float", "value": "Infinity"}]});
        let pipeline =
            json!({"requests": [{"type": "execute", "stmt": statement}, {"type": "close"}]});
        let cursor = json!({"batch": {"steps": [{"stmt": statement}]}});
        for (path, body) in [("/v3/pipeline", &pipeline), ("/v3/cursor", &cursor)] {
            let plain = post(node, path, "plain", body);
            assert!(plain.contains(PLAIN), "{path} {sql}: {plain}");
            assert!(post(node, path, "typed", body).contains("REAL_INFINITE"), "{path} {sql}");
            assert!(post(node, path, "other", body).contains("HEADER_INVALID"), "{path} {sql}");
        }
    }
}
