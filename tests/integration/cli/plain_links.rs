//! No command or node sends a token to another machine over `http://`, unless the user has said so.

use crate::support::init::Operator;

#[test]
fn every_command_refuses_before_it_connects() {
    let operator = Operator::new();
    // The label is too long for a host name, so even a broken rule would send nothing.
    let url = format!("http://{}.invalid:8080", "x".repeat(64));
    for command in [
        "shell URL -c 'SELECT 1'",
        "status URL",
        "cluster status URL",
        "lock URL job -- true",
        "export URL --to a.db",
        "backup URL --to backup",
        "diff URL URL/other",
        "forward URL nats://127.0.0.1:1",
    ] {
        let line = format!("SYNCLINE_TOKEN=secret syncline {}", command.replace("URL", &url));
        operator.is_refused(&line, "unencrypted");
    }
    let node = "SYNCLINE__AUTH__NODE_TOKEN=secret syncline";
    operator.is_refused(&format!("{node} serve --follow {url}"), "unencrypted");

    let check = format!("SYNCLINE__DATABASES__MAIN__FOLLOW={url} {node} config check");
    operator.is_refused(&check, "unencrypted");
    operator.succeeds(&format!("SYNCLINE__TLS__MODE=external SYNCLINE__AUTH__MODE=none {check}"));
}

/// Only `serve` and `run` recorded that a directory is new, so one that `backup` had made passed for an upgraded node's.
#[test]
fn a_directory_that_another_command_has_made_is_not_exempt() {
    let operator = Operator::new();
    rusqlite::Connection::open(operator.path("a.db"))
        .unwrap()
        .execute_batch("CREATE TABLE t (n)")
        .unwrap();
    operator.succeeds("syncline backup a.db --to place --data-dir data");
    let settings = format!(
        "SYNCLINE__NODE__DATA_DIR=data SYNCLINE__AUTH__NODE_TOKEN=secret \
         SYNCLINE__DATABASES__MAIN__FOLLOW=http://{}.invalid:8080",
        "x".repeat(64)
    );
    operator.is_refused(&format!("{settings} syncline config check"), "unencrypted");
}

#[test]
fn permitting_plain_links_stops_only_a_process_that_serves_rows() {
    let operator = Operator::new();
    let syncline = "SYNCLINE__TLS__MODE=external syncline";
    let run = format!("{syncline} run --mirror a.db --backup place");
    operator.succeeds(&format!("{run} -- true"));
    operator.succeeds(&format!("{syncline} config show"));
    operator.is_refused(&format!("{run} --listen 127.0.0.1:0 -- true"), "CONFIG_OPEN_DOOR");
    operator.is_refused(&format!("{syncline} config check"), "CONFIG_OPEN_DOOR");
    operator.is_refused(&format!("{syncline} serve"), "CONFIG_OPEN_DOOR");
}
