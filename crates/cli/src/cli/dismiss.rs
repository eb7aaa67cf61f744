//! `dismiss`: ends a finding about a past or intended state.

use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::admin::{TIMEOUT, named};
use super::arguments::DatabaseArgs;
use super::exit::{Exit, Outcome};
use super::output::{print_line, printable};
use super::runtime::block_on;

#[derive(Debug, Args)]
pub struct DismissArgs {
    #[command(flatten)]
    target: DatabaseArgs,
    /// `few-copies`, `low-level`, `restored-behind`, `half-transaction` or `restore-mismatch`.
    #[arg(value_parser = code)]
    finding: String,
    /// Prints one JSON object per line.
    #[arg(long)]
    json: bool,
}

#[derive(Deserialize)]
struct Answer {
    dismissed: Vec<String>,
}

/// The node knows which findings can be dismissed. This only keeps other characters out of the request's path.
fn code(text: &str) -> Result<String, &'static str> {
    let is_code = !text.is_empty() && text.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
    is_code.then(|| text.to_owned()).ok_or("give a finding's code, such as few-copies")
}

pub(crate) fn run(DismissArgs { target, finding, json }: &DismissArgs) -> Outcome {
    block_on(async {
        let client = target.client(TIMEOUT)?;
        let database = named(&client, target);
        let path = format!("/v1/findings/{finding}/dismiss");
        let Answer { dismissed } = client.post(&path, json!({"database": database})).await?;
        if dismissed.is_empty() && !json {
            let subject = database.map_or("this node".into(), printable);
            print_line(format_args!("{subject} has no finding {finding} to dismiss"))?;
        }
        for name in dismissed {
            if *json {
                print_line(json!({"type": "dismissed", "finding": finding, "name": name}))?;
            } else {
                print_line(format_args!("{}: dismissed {finding}", printable(&name)))?;
            }
        }
        Ok(Exit::Yes)
    })
}
