//! Tokens that are bound to a site.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use serde_json::json;
use syncline_sync::endpoint::open::open_site;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::FrameWriter;
use syncline_sync::endpoint::{Batch, Plan, Range};

use super::{Company, NORTH, Running, SOUTH};
use crate::support::process::{Node, answer};
use crate::support::{ran_in_own_process, wait_until};

impl Company {
    /// South has synced, and commands carry a token of north with this scope.
    fn with_north_token(scope: &str) -> Company {
        let mut company = Company::new();
        company.expect(0, SOUTH, "");
        let create =
            format!("token create north --scope *:{scope} --site site=north --file tokens");
        company.token = company.expect(0, &create, "site(site=north)").trim().to_owned();
        fs::write(company.path("gateway.toml"), company.auth_section()).unwrap();
        company.start_gateway("-c gateway.toml");
        company
    }

    fn auth_section(&self) -> String {
        format!("[auth]\nmode = 'tokens'\ntokens_file = {:?}\n", self.path("tokens"))
    }

    fn http(&self, address: SocketAddr, request: &str, body: &[u8]) -> (u16, String) {
        let head = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n",
            self.token,
            body.len()
        );
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        answer(stream).unwrap()
    }
}

#[test]
fn write_syncs_only_its_own_site_and_changes_no_schema() {
    let company = Company::with_north_token("write");
    company.expect(0, NORTH, "");
    company.expect(0, "sites B --site site=north", "1 site,");
    company.expect(0, "token list --file tokens --json", r#""site":"site=north""#);
    for refused in [
        "sync north.db B --site site=south",
        "sync north.db B --site note=north",
        "sync north.db B",
        "diff B north.db",
        "sync north.db B --site site=north --where t:id>0",
        "diff north.db B --site site=north --where t:id>0",
        "sites B",
        "sites B --site site=south --release",
        "sites B --site site=north --forget",
        "sites B --site site=north --approve",
        "sites B --site site=north --forget --delete-rows --yes",
    ] {
        company.expect(2, refused, "AUTH_SITE");
    }
    assert_eq!(company.note("north").unwrap(), "north");
    assert_eq!(company.note("south").unwrap(), "south");
    for change in
        ["CREATE TABLE u (id INTEGER PRIMARY KEY)", "DROP TABLE u; ALTER TABLE t ADD more TEXT"]
    {
        company.sql("north.db", change);
        company.expect(2, &format!("{NORTH} --create"), "AUTH_SCOPE");
    }
}

#[test]
fn read_only_compares_and_ddl_adds_tables_and_nullable_columns() {
    let company = Company::with_north_token("read");
    company.expect(1, "diff north.db B --site site=north", "");
    company.expect(2, NORTH, "AUTH_SCOPE");
    company.expect(2, "token create x --scope main:write --site site=x --file tokens", "*:write");

    let company = Company::with_north_token("ddl");
    company.sql(
        "north.db",
        "CREATE TABLE u (id INTEGER PRIMARY KEY, x TEXT DEFAULT (lower('X')) CHECK (lower(x) <> '')); \
         CREATE INDEX by_x ON u (lower(x)); ALTER TABLE t ADD more TEXT NOT NULL DEFAULT 'x'",
    );
    company.expect(0, &format!("{NORTH} --create"), "");
    company.sql("central.db", "UPDATE t SET more = NULL; DELETE FROM u");
    let sql = "SELECT group_concat(sql) FROM sqlite_schema";
    let schema: String =
        company.connect("central.db").query_row(sql, [], |row| row.get(0)).unwrap();
    assert!(!schema.to_lowercase().contains("lower"), "{schema}");
}

#[test]
fn every_call_is_checked_against_the_current_token() {
    if ran_in_own_process() {
        return;
    }
    let company = Company::with_north_token("admin");
    // SAFETY: this test has its own process, and has started no thread.
    unsafe { std::env::set_var("SYNCLINE_TOKEN", &company.token) };
    let mut b = open_site(&company.b, Access::Write, &"site=north".parse().unwrap()).unwrap();
    let column = json!({"name": "id", "declared": "INTEGER", "agreed": "integer"});
    let plan =
        json!({"table": "t", "columns": [column], "key": 1, "version": 0, "filter": "id > 0"});
    let plan: &Plan = &serde_json::from_value(plan).unwrap();
    let batch = Batch { plan, puts: &[], deletes: &[], state: &[] };
    for result in [
        b.read(plan, &[Range::ALL], &mut |_, _| Ok(())),
        b.rows(plan, &[vec![1]], &mut |_, _| Ok(())),
        b.since(plan, None, false, &mut |_, _| Ok(())),
        b.digest(plan, &[Range::ALL], 64).map(drop),
        b.newest(plan).map(drop),
        b.count(plan).map(drop),
        b.nth_key(plan, None, 1).map(drop),
        b.apply(&batch).map(drop),
        b.apply_together(&[batch]).map(drop),
    ] {
        assert_eq!(result.unwrap_err().code(), "AUTH_SITE");
    }
    let mut plan = plan.clone();
    plan.filter = None;
    assert_eq!(b.count(&plan).unwrap(), Some(0), "south's row is not counted");
    plan.columns[0].declared = "INTEGER COLLATE other".into();
    assert_eq!(b.count(&plan).unwrap_err().code(), "ENDPOINT_STATEMENT");
    assert_eq!(b.state("").unwrap(), []);
    for request in [json!({"list": null}), json!({"release": "site=south"})] {
        let error = b.registry(&serde_json::from_value(request).unwrap()).unwrap_err();
        assert_eq!(error.code(), "ENDPOINT_FORBIDDEN");
    }

    let tokens = fs::read_to_string(company.path("tokens")).unwrap();
    fs::write(company.path("tokens"), tokens.replace("site=north", "site=west")).unwrap();
    wait_until("the open session is refused", || {
        b.tables().is_err_and(|error| error.code() == "AUTH_SITE")
    });
}

#[test]
fn other_routes_sessions_without_the_site_and_nodes_refuse_the_token() {
    let company = Company::with_north_token("admin");
    for request in ["GET /metrics", "GET /ready"] {
        assert_eq!(company.http(company.address(), request, b"").0, 403, "{request}");
    }
    let mut body = Vec::new();
    FrameWriter::default().put_json(&mut body, &json!({"protocol": 4, "write": false})).unwrap();
    let (status, text) = company.http(company.address(), "POST /v1/gateway", &body);
    assert!(status == 403 && text.contains("AUTH_SITE"), "{status} {text}");

    let mut node = Node::new(company.directory.path(), "node", &company.auth_section());
    node.start();
    wait_until("the node listens", || TcpStream::connect(node.listen).is_ok());
    for request in ["GET /version", "POST /v2/pipeline", "POST /v1/gateway"] {
        let (status, text) = company.http(node.listen, request, b"");
        assert!(status == 401 && text.contains("bound to a site"), "{status} {text}");
    }
}

#[test]
fn the_hint_says_that_the_token_does_not_work_for_a() {
    let company = Company::with_north_token("write");
    company.expect(2, "sync B back.db --site site=north --create", "works only for B");
}

#[test]
fn a_site_that_has_synced_waits_while_its_token_is_refused() {
    let company = Company::with_north_token("write");
    company.expect(0, "token create other --scope *:read --file other", "");
    let follow = format!("{NORTH} --follow --every 200ms");
    let log = company.path("sync.log");
    let stderr = fs::File::create(&log).unwrap();
    let _sync = Running(company.command(&follow).stderr(stderr).spawn().unwrap());
    wait_until("a round is reported", || {
        company.command("sites B --site site=north").output().unwrap().status.success()
    });

    let tokens = fs::read(company.path("tokens")).unwrap();
    fs::rename(company.path("other"), company.path("tokens")).unwrap();
    wait_until("the token is refused", || {
        fs::read_to_string(&log).unwrap().contains("ENDPOINT_LOGIN")
    });
    company.expect(2, &follow, "ENDPOINT_LOGIN");
    company.sql("north.db", "UPDATE t SET note = 'later'");
    fs::write(company.path("tokens"), tokens).unwrap();
    wait_until("the site continues", || company.note("north").unwrap() == "later");
}
