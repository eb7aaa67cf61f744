//! Cancelling a read that the caller has abandoned.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use syncline_base::error::Error;
use syncline_sync::endpoint::postgres::PostgresEndpoint;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Plan, Range};

use super::side::{key, name_in, side};
use crate::support::PATIENCE;
use crate::support::pooler::Pooler;
use crate::support::ports::Ports;

/// One short row, and then 200 MB, which is more than a session discards before it gives up its snapshot.
const LARGE_TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, v text); \
    INSERT INTO t VALUES (1, ''), (2, repeat('x', 1000000)); \
    INSERT INTO t SELECT i, v FROM t, generate_series(3, 201) i WHERE id = 2";

/// The length and the code with which a cancel request begins.
const CANCEL_HEADER: [u8; 8] = [0, 0, 0, 16, 4, 210, 22, 46];

/// A proxy that keeps delivering each cancel request for some time, and then closes the request's connection.
struct CancelProxy {
    address: SocketAddr,
    /// Gets a message when a request has been delivered for the last time.
    finished: Receiver<()>,
}

impl CancelProxy {
    fn start(server: SocketAddr, repeat_for: Duration) -> CancelProxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (finish, finished) = mpsc::channel();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let finish = finish.clone();
                thread::spawn(move || serve(&client, server, repeat_for, &finish));
            }
        });
        CancelProxy { address, finished }
    }
}

fn serve(
    mut client: &TcpStream,
    server: SocketAddr,
    repeat_for: Duration,
    finish: &Sender<()>,
) -> io::Result<()> {
    let mut first = [0; 16];
    client.read_exact(&mut first)?;
    let connect = || {
        let mut upstream = TcpStream::connect(server)?;
        upstream.write_all(&first).map(|()| upstream)
    };
    if first.starts_with(&CANCEL_HEADER) {
        let started = Instant::now();
        while started.elapsed() < repeat_for {
            io::copy(&mut connect()?, &mut io::sink())?;
        }
        let _ = finish.send(());
    } else {
        let upstream = connect()?;
        thread::scope(|scope| {
            scope.spawn(|| forward(client, &upstream));
            forward(&upstream, client);
        });
    }
    Ok(())
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}

/// Begins a snapshot, and abandons a read of the whole table at its first row.
fn abandon_read(url: &str, plan: &Plan) -> PostgresEndpoint {
    let mut endpoint = PostgresEndpoint::open(url, Access::Read).unwrap();
    endpoint.begin().unwrap();
    let mut enough = |_: &[u8], _: &[u8]| Err(Error::invalid("ENOUGH", ""));
    let error = endpoint.read(plan, &[Range::ALL], &mut enough).unwrap_err();
    assert_eq!(error.code(), "ENOUGH", "{url}: {error}");
    endpoint
}

fn count_first_row(endpoint: &mut PostgresEndpoint, plan: &Plan) -> Result<u64, Error> {
    let first = Range { after: None, upto: Some(key(1)) };
    Ok(endpoint.digest(plan, &[first], 64)?[0][0].rows)
}

/// PostgreSQL signals a session twice for one request. On a busy server, the second signal can come much later.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_slow_cancel_request_does_not_hit_a_later_statement() {
    let Some(mut side) = side(LARGE_TABLE) else { return };
    let plan = side.plan("t");
    let proxy = CancelProxy::start(side.server.address(), Duration::from_secs(2));
    let url = format!("postgres://postgres@{}/{}", proxy.address, name_in(&side.url));
    let mut endpoint = abandon_read(&url, &plan);
    let started = Instant::now();
    loop {
        assert_eq!(count_first_row(&mut endpoint, &plan).unwrap(), 1);
        if proxy.finished.try_recv().is_ok() {
            break;
        }
        assert!(started.elapsed() < PATIENCE, "no cancel request was sent");
    }
}

#[test]
fn a_lost_cancel_request_ends_the_session_instead_of_reading_the_whole_table() {
    let Some(mut side) = side(LARGE_TABLE) else { return };
    let plan = side.plan("t");
    let proxy = CancelProxy::start(side.server.address(), Duration::ZERO);
    let url = format!("postgres://postgres@{}/{}", proxy.address, name_in(&side.url));
    let mut endpoint = abandon_read(&url, &plan);
    assert_eq!(count_first_row(&mut endpoint, &plan).unwrap_err().code(), "ENDPOINT_LOST");
    endpoint.begin().unwrap();
    assert_eq!(count_first_row(&mut endpoint, &plan).unwrap(), 1);
}

#[test]
fn a_cancel_request_reaches_the_server_by_every_kind_of_address() {
    let Some(mut side) = side(LARGE_TABLE) else { return };
    let plan = side.plan("t");
    let database = name_in(&side.url);
    let port = side.server.address().port();
    let unused = Ports::reserve(1);
    let folder = side.sql("SHOW unix_socket_directories").replace('/', "%2F");
    let mut locations = vec![
        format!("localhost:{port}/{database}"),
        format!("{},127.0.0.1:{port}/{database}", unused.address(0)),
        format!("db.invalid:{port}/{database}?hostaddr=127.0.0.1&sslmode=disable"),
        format!("{folder}:{port}/{database}"),
    ];
    if let Some(certificate) = side.server.certificate() {
        let tls = format!("sslmode=verify-full&sslrootcert={}", certificate.display());
        locations.push(format!("localhost:{port}/{database}?{tls}"));
    }
    let poolers = ["session", "transaction"].map(|mode| Pooler::start(side.server.address(), mode));
    for pooler in poolers.iter().flatten() {
        locations.push(format!("{}/{database}", pooler.address));
    }
    for location in locations {
        let mut endpoint = abandon_read(&format!("postgres://postgres@{location}"), &plan);
        let rows = count_first_row(&mut endpoint, &plan);
        assert!(matches!(rows, Ok(1)), "{location}: {rows:?}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cancel_request_does_not_go_to_the_other_hosts_of_the_url() {
    let Some(mut side) = side(LARGE_TABLE) else { return };
    let plan = side.plan("t");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = side.server.address().to_string();
    let url = side.url.replace(&server, &format!("{},{server}", silent.local_addr().unwrap()));
    let mut endpoint = abandon_read(&format!("{url}?target_session_attrs=read-write"), &plan);
    assert_eq!(count_first_row(&mut endpoint, &plan).unwrap(), 1);
    silent.set_nonblocking(true).unwrap();
    let connections = silent.incoming().map_while(Result::ok).count();
    assert_eq!(connections, 1, "only the attempt to log in");
}
