//! Backups in MinIO and in Azurite, which check signatures. They run under `./test --long`.
#![cfg(feature = "cloud")]

use std::process::{Child, Command, Stdio};

use rusqlite::Connection;

use super::{contents, exported, wait_backed_up};
use crate::support::peers::Site;
use crate::support::ports::Ports;
use crate::support::program::command;
use crate::support::{is_long, repository, retry};

const AZURE_KEY: &str = "ZHVtbXkta2V5";

const CREATE_CONTAINER: &str = r"
import base64, email.utils, hmac, http.client, sys
path = '/devstoreaccount1/backups'
headers = {'x-ms-date': email.utils.formatdate(usegmt=True), 'x-ms-version': '2021-08-06'}
lines = ['PUT', *[''] * 11, *map(':'.join, headers.items()), '/devstoreaccount1' + path, 'restype:container']
signature = hmac.digest(base64.b64decode(sys.argv[2]), '\n'.join(lines).encode(), 'sha256')
headers['authorization'] = 'SharedKey devstoreaccount1:' + base64.b64encode(signature).decode()
connection = http.client.HTTPConnection(sys.argv[1], timeout=60)
connection.request('PUT', path + '?restype=container', headers=headers)
response = connection.getresponse()
assert response.status == 201, response.read()
";

/// Ends with its test.
struct Server(Child);

impl Server {
    /// Waits until `create_bucket` has succeeded.
    fn start(server: &mut Command, create_bucket: &mut Command) -> Server {
        let server = Server(server.stdout(Stdio::null()).spawn().unwrap());
        retry("the bucket is created", || {
            let output = create_bucket.output().unwrap();
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        });
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn installed(name: &str, program: &str) -> Option<Command> {
    let folder = repository("target/brokers").join(name);
    if !is_long() || !folder.join("installed").exists() {
        eprintln!("skipped: backups in {name}: tests/brokers/install {name}, then ./test --long");
        return None;
    }
    Some(Command::new(folder.join(program)))
}

/// Uses every kind of request: listings, small and large uploads, downloads and deletes.
fn back_up_expire_and_restore(site: &Site, location: &str, variables: &[(&str, String)]) {
    let succeed = |line: String| {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        let output = command.envs(variables.iter().cloned()).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let mut node = site.start("a", "");
    node.sql("CREATE TABLE t (v)");
    node.sql("INSERT INTO t VALUES (randomblob(3000000)), (randomblob(3000000))");
    succeed(format!("backup {} --to {location}", node.url()));
    node.stop();

    node.configure(&format!("backup = {{ to = '{location}', every = '50ms' }}"));
    node.start_with(variables);
    node.wait_ready();
    for _ in 0..3 {
        node.sql("INSERT INTO t VALUES (random())");
        wait_backed_up(&node);
    }
    let expected = exported(&node);
    node.stop();

    // It deletes the notes, to store them with the shorter period.
    succeed(format!("backup expire {location} --keep-for 1h --yes"));
    succeed(format!("backup verify {location}"));
    let file = site.path("restored.db");
    succeed(format!("restore {location} --to {}", file.display()));
    assert!(contents(&Connection::open(file).unwrap()) == expected);
}

#[test]
#[ignore = "it needs a further server: ./test --long"]
fn a_backup_in_minio_restores_with_and_without_checksum_headers() {
    let Some(mut minio) = installed("minio", "bin/minio") else { return };
    let folder = tempfile::tempdir().unwrap();
    let ports = Ports::reserve(1);
    let address = ports.address(0).to_string();
    minio.args(["server", "--quiet", "--address", &address]).arg(folder.path().join("data"));
    minio.env_clear().env("HOME", folder.path()).envs([
        ("MINIO_ROOT_USER", "dummy"),
        ("MINIO_ROOT_PASSWORD", "dummy-secret"),
        ("MINIO_BROWSER", "off"),
        // It would ask its makers for a newer version.
        ("MINIO_UPDATE", "off"),
    ]);
    let mut curl = Command::new("curl");
    curl.args([
        "-fsS",
        "-m60",
        "-XPUT",
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "-udummy:dummy-secret",
    ]);
    let _server = Server::start(&mut minio, curl.arg(format!("http://{address}/backups")));

    let location = |path: &str| format!("s3://backups/{path}?endpoint=http://{address}");
    let mut variables = vec![
        ("AWS_ACCESS_KEY_ID", "dummy".into()),
        ("AWS_SECRET_ACCESS_KEY", "dummy-secret".into()),
    ];
    back_up_expire_and_restore(&Site::new(), &location("plain"), &variables);
    // MinIO never demands the header, but it checks it.
    variables.push(("AWS_CHECKSUM_ALGORITHM", "sha256".into()));
    back_up_expire_and_restore(&Site::new(), &location("checksums"), &variables);
}

#[test]
#[ignore = "it needs a further server: ./test --long"]
fn a_backup_in_azurite_restores() {
    let Some(mut azurite) = installed("azurite", "node_modules/.bin/azurite-blob") else { return };
    let site = Site::new();
    let ports = Ports::reserve(1);
    let address = ports.address(0).to_string();
    azurite.args([
        "--disableTelemetry",
        "--inMemoryPersistence",
        "--silent",
        "--skipApiVersionCheck",
    ]);
    azurite.args(["--blobHost", "127.0.0.1", "--blobPort", &ports.port(0).to_string()]);
    azurite
        .current_dir(site.path(""))
        .env("AZURITE_ACCOUNTS", format!("devstoreaccount1:{AZURE_KEY}"));
    let mut python = Command::new("python3");
    let _server =
        Server::start(&mut azurite, python.args(["-c", CREATE_CONTAINER, &address, AZURE_KEY]));

    let variables = [
        ("AZURE_STORAGE_USE_EMULATOR", "true".into()),
        ("AZURE_STORAGE_ACCOUNT_KEY", AZURE_KEY.into()),
        ("AZURITE_BLOB_STORAGE_URL", format!("http://{address}")),
    ];
    back_up_expire_and_restore(&site, "az://backups/shop", &variables);
}
