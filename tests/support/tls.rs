//! Certificates of a private authority, and a client that trusts it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value as Json, json};

use super::PATIENCE;

/// Who signs certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate.
    pub file: PathBuf,
}

impl Authority {
    pub fn new(dir: &Path, name: &str) -> Authority {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let file = dir.join(name).with_extension("pem");
        std::fs::write(&file, params.self_signed(&key).unwrap().pem()).unwrap();
        Authority { issuer: Issuer::new(params, key), file }
    }

    pub fn pem(&self) -> String {
        std::fs::read_to_string(&self.file).unwrap()
    }

    /// Writes a certificate for this machine, and its key.
    pub fn certify(&self, chain: &Path, private: &Path) {
        self.certify_until(4096, chain, private);
    }

    pub fn certify_until(&self, year: i32, chain: &Path, private: &Path) {
        let (certificate, key) = self.issue(year);
        std::fs::write(private, key).unwrap();
        std::fs::write(chain, certificate).unwrap();
    }

    /// A certificate for this machine that expires when `year` begins, and its key.
    pub fn issue(&self, year: i32) -> (String, String) {
        self.issue_for(1975..year)
    }

    /// The same, valid only during `years`.
    pub fn issue_for(&self, years: std::ops::Range<i32>) -> (String, String) {
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_before = rcgen::date_time_ymd(years.start, 1, 1);
        params.not_after = rcgen::date_time_ymd(years.end, 1, 1);
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }
}

/// Makes a new connection for each request.
#[derive(Clone)]
pub struct HttpsClient {
    /// The authorities, in PEM.
    pub trusted: String,
    pub token: String,
    pub host: &'static str,
}

impl HttpsClient {
    pub fn connect(&self, server: SocketAddr) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(self.trusted.as_bytes()) {
            roots.add(certificate.unwrap()).unwrap();
        }
        let provider = Arc::new(syncline_base::net::crypto_provider());
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let stream = TcpStream::connect(server).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        StreamOwned::new(ClientConnection::new(config, server.ip().into()).unwrap(), stream)
    }

    /// Sends a request such as `GET /ready`, and returns the connection to read its answer from.
    pub fn send(
        &self,
        server: SocketAddr,
        line: &str,
        body: &str,
    ) -> std::io::Result<impl Read + use<>> {
        let mut stream = self.connect(server);
        // HTTP/1.0, so that no answer is chunked.
        let request = format!(
            "{line} HTTP/1.0\r\nhost: {}\r\nauthorization: Bearer {}\r\ncontent-length: {}\r\n\r\n{body}",
            self.host,
            self.token,
            body.len()
        );
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }

    /// The body of a 200, or else what went wrong.
    pub fn request(&self, server: SocketAddr, line: &str, body: &str) -> Result<String, String> {
        let answer = self.send(server, line, body).and_then(std::io::read_to_string);
        let answer = answer.map_err(|error| error.to_string())?;
        match answer.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
            _ => Err(answer),
        }
    }

    pub fn pipeline(&self, server: SocketAddr, body: &Json) -> Result<Json, String> {
        let answer = self.request(server, "POST /v2/pipeline", &body.to_string())?;
        Ok(serde_json::from_str(&answer).unwrap())
    }

    /// Runs one statement; its rows.
    pub fn execute(&self, server: SocketAddr, sql: &str) -> Result<Json, String> {
        let requests = json!([{"type": "execute", "stmt": {"sql": sql}}, {"type": "close"}]);
        let answer = self.pipeline(server, &json!({"requests": requests}))?;
        let rows = answer.pointer("/results/0/response/result/rows");
        rows.cloned().ok_or_else(|| answer.to_string())
    }
}
