//! What goes wrong before or beside a row: one sentence each, with what to do.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use syncline_base::error::Kind;

use super::*;
use crate::support::mariadb::{PASSWORD_IN_URL, USER};

fn not_opened(url: &str) -> Error {
    MysqlEndpoint::open(url, Access::Read).err().unwrap_or_else(|| panic!("{url} opens"))
}

#[test]
fn a_server_that_is_not_reached_is_told_apart() {
    let Some(server) = Server::get() else { return };
    let url = server.database();
    let name = name_in(&url);
    let nobody = url.replace(&server.address().to_string(), "127.0.0.1:1");
    let nowhere = url.replace(&server.address().to_string(), "no-such-host.invalid");
    server.sql("mysql", "CREATE USER stranger IDENTIFIED BY 'x'");
    // MySQL asks an unknown user for a password by an arbitrary method.
    let of_nobody = if is_mysql() { "password" } else { "nobody" };
    for (url, kind, code, word) in [
        (server.url(USER, "wrong", name), Kind::Forbidden, "ENDPOINT_LOGIN", USER),
        (server.url("nobody", "x", name), Kind::Forbidden, "ENDPOINT_LOGIN", of_nobody),
        (
            server.url(USER, PASSWORD_IN_URL, "nothing"),
            Kind::Invalid,
            "ENDPOINT_NOT_FOUND",
            "nothing",
        ),
        (server.url("stranger", "x", name), Kind::Forbidden, "ENDPOINT_FORBIDDEN", name),
        (nobody, Kind::Unavailable, "ENDPOINT_UNREACHABLE", "127.0.0.1:1"),
        (
            format!("{nowhere}?sslmode=disable"),
            Kind::Unavailable,
            "ENDPOINT_UNREACHABLE",
            "no-such-host",
        ),
        (format!("{url}?sslmode=maybe"), Kind::Invalid, "MYSQL_URL_INVALID", "sslmode"),
    ] {
        let error = not_opened(&url);
        assert_eq!((error.kind(), error.code()), (kind, code), "{error}");
        assert!(error.message().contains(word) && !error.hint_text().is_empty(), "{error}");
        assert!(!format!("{error:?}").contains("p@ss"), "{error:?}");
    }
    let grant = format!("GRANT SELECT ON `{name}`.*");
    assert!(not_opened(&server.url("stranger", "x", name)).hint_text().contains(&grant));
}

#[test]
fn an_untrusted_certificate_is_refused() {
    let Some(server) = Server::get() else { return };
    let Some(certificate) = server.certificate() else { return };
    let url = server.database().replace("127.0.0.1", "localhost");
    assert_eq!(not_opened(&format!("{url}?sslmode=verify-full")).code(), "ENDPOINT_UNTRUSTED");
    let trusted = format!("{url}?sslmode=verify-full&sslrootcert={}", certificate.display());
    MysqlEndpoint::open(&trusted, Access::Read).unwrap();
    MysqlEndpoint::open(&format!("{url}?sslmode=require"), Access::Read).unwrap();
}

/// MariaDB's own way to keep passwords: the driver panicked where it was built without it.
#[test]
fn accounts_of_mariadb_ed25519_are_let_in() {
    let Some(server) = Server::get().filter(|_| !is_mysql()) else { return };
    let url = server.database();
    server.sql(
        "mysql",
        "INSTALL SONAME 'auth_ed25519'; CREATE USER modern IDENTIFIED VIA ed25519 USING PASSWORD('secret'); \
         GRANT SELECT ON *.* TO modern",
    );
    let as_modern = |password| server.url("modern", password, name_in(&url));
    MysqlEndpoint::open(&as_modern("secret"), Access::Read).unwrap();
    assert_eq!(not_opened(&as_modern("wrong")).code(), "ENDPOINT_LOGIN");

    // The driver signs one nonce in 256 wrongly. Servers count failed logins, so there is only one retry.
    for (password, code, logins) in
        [("secret", None, 2), ("wrong", Some("ENDPOINT_LOGIN"), 2), ("", Some("ENDPOINT_LOGIN"), 1)]
    {
        let (proxy, connections) = spoil_first_nonce(server.address());
        let url = as_modern(password).replace(&server.address().to_string(), &proxy.to_string());
        let error = MysqlEndpoint::open(&url, Access::Read).err();
        assert_eq!(error.as_ref().map(Error::code), code, "{password:?}: {error:?}");
        assert_eq!(connections.load(Ordering::SeqCst), logins, "{password:?}");
    }
}

/// Starts a proxy whose first connection, and no other, loses the last byte of its ed25519 nonce in the driver. Returns
/// its address and its count of connections.
fn spoil_first_nonce(server: SocketAddr) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let connections = Arc::new(AtomicUsize::new(0));
    let count = connections.clone();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let is_first = count.fetch_add(1, Ordering::SeqCst) == 0;
            let upstream = TcpStream::connect(server).unwrap();
            let mut from_client = client.try_clone().unwrap();
            let mut to_server = upstream.try_clone().unwrap();
            thread::spawn(move || {
                let _ = io::copy(&mut from_client, &mut to_server);
                to_server.shutdown(Shutdown::Both)
            });
            thread::spawn(move || forward_packets(upstream, client, is_first));
        }
    });
    (address, connections)
}

fn forward_packets(mut server: TcpStream, mut client: TcpStream, spoil: bool) -> io::Result<()> {
    loop {
        let mut header = [0; 4];
        server.read_exact(&mut header)?;
        let mut body = vec![0; u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize];
        server.read_exact(&mut body)?;
        if body.starts_with(b"\xfeclient_ed25519\0") {
            if spoil {
                body.pop();
            }
            // The driver strips this zero.
            body.push(0);
            header[0] = body.len() as u8;
        }
        client.write_all(&[&header[..], &body].concat())?;
    }
}

/// By GRANT: one may not read a table, another may read it but not write.
#[test]
fn rights_that_are_missing_are_named() {
    let Some((server, url, mut owner)) = made(
        "CREATE TABLE open (id int PRIMARY KEY, v int); CREATE TABLE secret (id int PRIMARY KEY, v int)",
    ) else {
        return;
    };
    let name = name_in(&url);
    server.sql(
        name,
        "CREATE USER reader IDENTIFIED BY 'x'; GRANT SELECT ON open TO reader; GRANT INSERT ON secret TO reader",
    );
    let mut reader = MysqlEndpoint::open(&server.url("reader", "x", name), Access::Write).unwrap();
    let secret = plan(&mut owner, "secret");
    let error = reader.read(&secret, &[Range::ALL], &mut |_, _| Ok(())).unwrap_err();
    assert_eq!((error.kind(), error.code()), (Kind::Forbidden, "ENDPOINT_FORBIDDEN"));
    // MySQL's message does not name the database.
    let database = if is_mysql() { String::new() } else { format!("`{name}`.") };
    let grant = format!("GRANT SELECT ON {database}`secret` TO 'reader'");
    assert!(error.hint_text().contains(&grant), "{error}");
    let open = plan(&mut reader, "open");
    assert_eq!(all(&mut reader, &open), []);
    let one = row(&open, &[Value::Integer(1), Value::Integer(1)]);
    let error = put(&mut reader, &open, &[one]).unwrap_err();
    assert_eq!(error.code(), "ENDPOINT_FORBIDDEN", "{error}");
    assert!(error.hint_text().contains("`open` TO 'reader'"), "{error}");
}

/// Whatever is asked of it, A is not written, for the server would not let it.
#[test]
fn a_side_that_is_only_read_cannot_be_written() {
    let Some((server, url, mut owner)) = made("CREATE TABLE t (id int PRIMARY KEY)") else {
        return;
    };
    let plan = plan(&mut owner, "t");
    let mut reader = MysqlEndpoint::open(&url, Access::Read).unwrap();
    let before = server.dump(name_in(&url));
    let error = put(&mut reader, &plan, &[row(&plan, &[Value::Integer(1)])]).unwrap_err();
    assert_eq!(error.kind(), Kind::Forbidden, "{error}");
    let state = [("a".to_owned(), Some("b".to_owned()))];
    let batch = Batch { plan: &plan, puts: &[], deletes: &[], state: &state };
    assert_eq!(reader.apply(&batch).unwrap_err().kind(), Kind::Forbidden);
    reader.create(&["DROP TABLE t".into()]).unwrap_err();
    let rows = |dump: String| dump.lines().filter(|l| !l.starts_with("--")).collect::<String>();
    assert_eq!(rows(server.dump(name_in(&url))), rows(before));
}

#[test]
fn an_unclassified_error_is_a_refused_statement() {
    let Some((_, _, mut a)) = made("CREATE TABLE t (id int PRIMARY KEY)") else { return };
    let mut plan = plan(&mut a, "t");
    plan.filter = Some("no_such_column > 3".into());
    let error = a.read(&plan, &[Range::ALL], &mut |_, _| Ok(())).unwrap_err();
    assert_eq!((error.kind(), error.code()), (Kind::Invalid, "STATEMENT_REFUSED"));
    assert!(error.message().contains("no_such_column"), "{error}");
}

/// A snapshot goes with its connection: what follows must not be read from another one as if nothing were.
#[test]
fn a_lost_connection_ends_its_snapshot_and_no_more() {
    let sql = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";
    let Some((server, url, mut a)) = made(sql) else { return };
    let plan = plan(&mut a, "t");
    a.begin().unwrap();
    assert_eq!(all(&mut a, &plan).len(), 1);
    kill_sessions(server, name_in(&url));
    for _ in 0..2 {
        let error = a.read(&plan, &[Range::ALL], &mut |_, _| Ok(())).unwrap_err();
        assert_eq!((error.kind(), error.code()), (Kind::Unavailable, "ENDPOINT_LOST"), "{error}");
    }
    a.begin().unwrap();
    assert_eq!(all(&mut a, &plan).len(), 1);
    a.end().unwrap();
    kill_sessions(server, name_in(&url));
    let two = row(&plan, &[Value::Integer(2)]);
    assert_eq!(
        put(&mut a, &plan, std::slice::from_ref(&two)).unwrap_err().kind(),
        Kind::Unavailable
    );
    assert_eq!(put(&mut a, &plan, &[two]).unwrap().inserted, 1);
}

fn kill_sessions(server: &Server, database: &str) {
    let ids = format!(
        "SELECT id FROM information_schema.processlist WHERE db = '{database}' AND user <> 'root'"
    );
    for id in server.sql("mysql", &ids).lines() {
        server.sql("mysql", &format!("KILL {id}"));
    }
}

/// Two transactions that wait for each other: ours ends, which is a transient error, and comes through later.
#[test]
fn a_deadlock_is_tried_again() {
    let rows = numbers(1, 50);
    let sql = format!(
        "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT seq, 0 FROM {rows} n"
    );
    let Some((server, url, mut b)) = made(&sql) else { return };
    let plan = plan(&mut b, "t");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut other = runtime.block_on(Conn::from_url(&url)).unwrap();
    let mut run = |sql: &str| runtime.block_on(other.query_drop(sql)).unwrap();
    run("START TRANSACTION");
    run("UPDATE t SET v = 1 WHERE id > 1");
    let puts = [1, 2].map(|id| row(&plan, &[Value::Integer(id), Value::Integer(7)]));
    let refused = std::thread::scope(|scope| {
        let ours = scope.spawn(|| put(&mut b, &plan, &puts));
        let waits = format!(
            "SELECT count(*) FROM information_schema.innodb_trx x JOIN information_schema.processlist p \
             ON p.id = x.trx_mysql_thread_id WHERE p.db = '{}' AND x.trx_state = 'LOCK WAIT'",
            name_in(&url)
        );
        while server.sql("mysql", &waits) == "0\n" {
            assert!(!ours.is_finished(), "it must wait");
            // InnoDB refreshes the list only after nobody has read it for 100 ms.
            std::thread::sleep(std::time::Duration::from_millis(150));
        }
        run("UPDATE t SET v = 1 WHERE id = 1");
        ours.join().unwrap().unwrap_err()
    });
    assert_eq!((refused.kind(), refused.code()), (Kind::Retry, "ENDPOINT_BUSY"), "{refused}");
    run("COMMIT");
    assert_eq!(put(&mut b, &plan, &puts).unwrap().updated, 2);
}

#[test]
fn triggers_and_engines_without_transactions_are_told() {
    let sql = "CREATE TABLE quiet (id int PRIMARY KEY); CREATE TABLE old (id int PRIMARY KEY) ENGINE = MyISAM;
        CREATE TABLE loud (id int PRIMARY KEY, v int); CREATE TRIGGER echo BEFORE INSERT ON loud FOR EACH ROW SET NEW.v = 1";
    let Some((_, _, mut b)) = made(sql) else { return };
    let tables = b.tables().unwrap();
    let warnings = b.warnings(&tables).unwrap();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].starts_with("loud: triggers") && warnings[0].ends_with("echo"));
    assert!(warnings[1].starts_with("old: MyISAM does not support transactions"));
    // What the trigger makes of a row is not what was asked for.
    let plan = plan(&mut b, "loud");
    refused(put(&mut b, &plan, &[row(&plan, &[Value::Integer(1), Value::Integer(5)])]));
    assert_eq!(all(&mut b, &plan), []);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_table_that_was_reloaded_under_the_snapshot_is_not_read_as_empty() {
    for reload in [
        "TRUNCATE t; INSERT INTO t VALUES (1)",
        "INSERT INTO u VALUES (1); RENAME TABLE t TO old, u TO t",
    ] {
        let tables = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1); DO sleep(1.1); CREATE TABLE u LIKE t";
        let Some((server, url, mut endpoint)) = made(tables) else { return };
        let plan = plan(&mut endpoint, "t");
        endpoint.begin().unwrap();
        server.sql(name_in(&url), reload);
        let error = endpoint.digest(&plan, &[Range::ALL], 64).unwrap_err();
        assert_eq!(error.kind(), Kind::Retry, "{reload}: {error}");
        endpoint.begin().unwrap();
        assert_eq!(all(&mut endpoint, &plan).len(), 1);
    }
}
