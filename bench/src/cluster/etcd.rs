//! etcd with three members and its defaults. Requests go to its leader over gRPC, from one thread on one connection.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use h2::client::SendRequest;

use crate::node::{Process, free_address, wait_until};
use crate::workload::BODY;
use crate::{Result, Settings};

pub struct Etcd {
    pub version: String,
    members: Vec<(Process, SocketAddr)>,
    _dir: tempfile::TempDir,
}

/// A gRPC message of short strings in the fields 1, 2, …: a `PutRequest`, or a linearizable `RangeRequest`.
fn message(fields: &[&str]) -> Vec<u8> {
    let field = |(text, number): (&&str, u8)| {
        [&[number << 3 | 2, text.len() as u8], text.as_bytes()].concat()
    };
    fields.iter().zip(1..).flat_map(field).collect()
}

async fn call(connection: &SendRequest<Bytes>, method: &str, message: Vec<u8>) -> Result<()> {
    let request = hyper::Request::post(format!("http://localhost/{method}"))
        .header("content-type", "application/grpc")
        .body(())?;
    let (response, mut sending) = connection.clone().ready().await?.send_request(request, false)?;
    sending.send_data(
        [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into(),
        true,
    )?;
    let mut body = response.await?.into_body();
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data?.len())?;
    }
    match body.trailers().await? {
        Some(trailers) if trailers["grpc-status"] == "0" => Ok(()),
        other => Err(format!("etcd refused a request: {other:?}").into()),
    }
}

impl Etcd {
    /// None if it is not installed.
    pub fn start(settings: &Settings) -> Result<Option<Etcd>> {
        let Ok(version) = Command::new("etcd").arg("--version").output() else { return Ok(None) };
        let version =
            String::from_utf8(version.stdout)?.split_whitespace().nth(2).unwrap_or_default().into();
        let (dir, peers @ [a, b, c]) =
            (settings.fresh_dir()?, [free_address()?, free_address()?, free_address()?]);
        let member = |(i, peer)| {
            let client = free_address()?;
            let arguments = format!(
                "--name m{i} --initial-cluster m0=http://{a},m1=http://{b},m2=http://{c} \
                 --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
                 --listen-client-urls http://{client} --advertise-client-urls http://{client}"
            );
            Ok((
                Process(
                    Command::new("etcd")
                        .args(arguments.split(' '))
                        .current_dir(&dir)
                        .stderr(Stdio::null())
                        .spawn()?,
                ),
                client,
            ))
        };
        let members = peers.into_iter().enumerate().map(member).collect::<Result<_>>()?;
        Ok(Some(Etcd { version, members, _dir: dir }))
    }

    fn leader(&self) -> Result<SocketAddr> {
        let (mut members, mut leader) = (self.members.iter().cycle(), self.members[0].1);
        wait_until("etcd's leader", Duration::from_secs(30), || {
            leader = members.next().expect("it cycles").1;
            let mut stream = TcpStream::connect(leader)?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            Ok(std::io::read_to_string(stream)?.contains("\netcd_server_is_leader 1"))
        })?;
        Ok(leader)
    }

    /// Requests a second: puts, or linearizable reads of keys that were put before.
    pub fn rate(&self, settings: &Settings, clients: usize, writes: bool) -> Result<f64> {
        self.turns(settings, clients, async |connection, client, done| {
            let key = format!("{client}/{}", if writes { done } else { done % 32 });
            let (method, request) = if writes {
                ("etcdserverpb.KV/Put", message(&[&key, BODY]))
            } else {
                ("etcdserverpb.KV/Range", message(&[&key]))
            };
            call(connection, method, request).await
        })
    }

    /// Pairs of Lock and Unlock a second. Each client has one lease, whose id is its number plus 1.
    pub fn lock_rate(&self, settings: &Settings, clients: usize, locks: usize) -> Result<f64> {
        self.turns(settings, clients, async |connection, client, done| {
            let (name, lease) = (format!("lock{}", client % locks), [2 << 3, client as u8 + 1]);
            if done == 0 {
                // For 16,383 seconds. It is refused if an earlier run has made the lease.
                let _ = call(
                    connection,
                    "etcdserverpb.Lease/LeaseGrant",
                    [&[1 << 3, 0xff, 0x7f][..], &lease].concat(),
                )
                .await;
            }
            call(connection, "v3lockpb.Lock/Lock", [message(&[&name]), lease.into()].concat())
                .await?;
            call(connection, "v3lockpb.Lock/Unlock", message(&[&format!("{name}/{:x}", lease[1])]))
                .await
        })
    }

    fn turns(
        &self,
        settings: &Settings,
        clients: usize,
        turn: impl AsyncFn(&SendRequest<Bytes>, usize, u64) -> Result<()>,
    ) -> Result<f64> {
        let leader = self.leader()?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let stream = tokio::net::TcpStream::connect(leader).await?;
            stream.set_nodelay(true)?;
            let ((connection, driver), started) =
                (h2::client::handshake(stream).await?, Instant::now());
            tokio::spawn(driver);
            let client = async |client: usize| -> Result<u64> {
                let mut done = 0;
                while started.elapsed() < settings.duration() {
                    turn(&connection, client, done).await?;
                    done += 1;
                }
                Ok(done)
            };
            let done: u64 =
                futures_util::future::try_join_all((0..clients).map(client)).await?.iter().sum();
            Ok(done as f64 / started.elapsed().as_secs_f64())
        })
    }
}
