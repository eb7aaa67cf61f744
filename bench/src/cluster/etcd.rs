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
fn message(fields: &[&str]) -> Bytes {
    let field = |(text, number): (&&str, u8)| {
        [&[number << 3 | 2, text.len() as u8], text.as_bytes()].concat()
    };
    let body: Vec<u8> = fields.iter().zip(1..).flat_map(field).collect();
    [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat().into()
}

async fn call(connection: SendRequest<Bytes>, uri: &hyper::Uri, message: Bytes) -> Result<()> {
    let request = hyper::Request::post(uri).header("content-type", "application/grpc").body(())?;
    let (response, mut sending) = connection.ready().await?.send_request(request, false)?;
    sending.send_data(message, true)?;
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
        let leader = self.leader()?;
        let uri: hyper::Uri =
            format!("http://{leader}/etcdserverpb.KV/{}", if writes { "Put" } else { "Range" })
                .parse()?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let stream = tokio::net::TcpStream::connect(leader).await?;
            stream.set_nodelay(true)?;
            let ((connection, driver), started) =
                (h2::client::handshake(stream).await?, Instant::now());
            tokio::spawn(driver);
            let client = async |client: usize| -> Result<u64> {
                let mut done = 0;
                while started.elapsed() < settings.duration() {
                    let key = format!("{client}/{}", if writes { done } else { done % 32 });
                    call(
                        connection.clone(),
                        &uri,
                        if writes { message(&[&key, BODY]) } else { message(&[&key]) },
                    )
                    .await?;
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
